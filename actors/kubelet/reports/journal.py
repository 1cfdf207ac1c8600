"""The latest steps, Events and containers of each Pod. It is kept in memory, and the kubelet decides nothing by it."""

import os
from collections import OrderedDict
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.kubelet.logs.reader import tail_text
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime
from kubus.actors.kubelet.runtime.runtime import ContainerSpec, ContainerStatus, Image
from kubus.actors.kubelet.volumes.content import CONTENT_SOURCES
from kubus.api.meta import controller_of
from kubus.api.objects.pods import init_and_regular_containers, is_sidecar
from kubus.api.pod_reports import (
    Inspection,
    LastRun,
    MountReport,
    Notice,
    PodReport,
    ProbeDetails,
    Remark,
    Setup,
    Step,
    StepName,
)
from kubus.runtime.clock import Clock

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, Pod

MAX_REMOVED_PODS = 32  # with a last run; the oldest is forgotten
MAX_NOTICES = 64  # of one Pod, which needs about eight for each container; the oldest is forgotten
LAST_RUN_LINES, LAST_RUN_BYTES = 200, 16 * 1024  # enough for an error above a stack trace
_UNRECORDED = nullcontext()
_NO_DETAILS = ProbeDetails()


@dataclass(slots=True)
class CreatedContainer:
    pod_key: str
    image_id: str
    setup: Setup  # without the mounts
    mounts: list[tuple[MountReport, Path]]  # without their files, and with their sources
    hidden: dict[str, tuple[str, ...]] | None = None  # by mount path, from the first report on


@dataclass(slots=True)
class _Entry:
    steps: dict[tuple[str, str], Step] = field(default_factory=dict)  # by name and container
    notices: dict[tuple[str, ...], Notice] = field(default_factory=dict)  # oldest first
    before_kill: Inspection | None = None
    containers: dict[str, CreatedContainer] = field(default_factory=dict)


class PodJournal:
    """Records only the Pods between `open` and `close`. Simulated nodes, with their many Pods, disable it."""

    def __init__(self, clock: Clock, *, is_enabled: bool) -> None:
        self._clock, self.is_enabled = clock, is_enabled
        self._entries: dict[str, _Entry] = {}  # by UID
        self._last_runs: OrderedDict[str, tuple[LastRun, ...]] = OrderedDict()

    def open(self, uid: str) -> None:
        if self.is_enabled:
            self._entries[uid] = _Entry()

    def close(self, uid: str) -> None:
        self._entries.pop(uid, None)

    def report(self, uid: str) -> PodReport | None:
        if uid not in self._entries and uid not in self._last_runs:
            return None
        entry = self._entries.get(uid) or _Entry()
        steps, notices = tuple(entry.steps.values()), tuple(reversed(entry.notices.values()))
        return PodReport(steps, notices, before_kill=entry.before_kill, last_runs=self._last_runs.get(uid, ()))

    def step(self, pod: Pod, name: StepName, container: str = "") -> AbstractContextManager[None]:
        """Return a block whose beginning, end and exception are recorded."""
        entry = self._entry_of(pod)
        return self._record_step(entry, name, container) if entry else _UNRECORDED

    @contextmanager
    def _record_step(self, entry: _Entry, name: StepName, container: str) -> Iterator[None]:
        began_s, message = self._clock.wall(), ""
        entry.steps[name, container] = Step(name, container, began_s)
        try:
            yield
        except Exception as error:
            message = str(error)
            raise
        finally:
            entry.steps[name, container] = Step(name, container, began_s, self._clock.wall(), message)

    def record_notice(
        self, pod: Pod, kind: str, reason: str, message: str, container: str = "", probe: ProbeDetails | None = None
    ) -> None:
        if entry := self._entry_of(pod):
            key = container, reason, message.partition(" ")[0]  # the first word distinguishes the kinds of probes
            count = earlier.count + 1 if (earlier := entry.notices.pop(key, None)) else 1
            entry.notices[key] = Notice(
                container, reason, message, kind == "Warning", self._clock.wall(), count, probe or _NO_DETAILS
            )
            if len(entry.notices) > MAX_NOTICES:
                del entry.notices[next(iter(entry.notices))]

    def record_creation(
        self,
        pod: Pod,
        container: Container,
        spec: ContainerSpec,
        image: Image,
        remarks: tuple[Remark, ...],
        previous: ContainerStatus | None,
    ) -> None:
        if (entry := self._entry_of(pod)) is None:
            return
        earlier = entry.containers.get(spec.name)
        first_exit = earlier.setup.first_exit if earlier else None
        if previous and previous.finished_ns and spec.attempt == 1:  # a status from before a kill has no exit code
            first_exit = LastRun(spec.name, previous.exit_code, previous.reason, "")
        user = image.user.partition(":")[0] if spec.security.run_as_user is None else str(spec.security.run_as_user)
        setup = Setup(self._clock.wall(), "" if user in ("0", "root") else user, remarks, first_exit=first_exit)
        created = {mount.path for mount, _ in earlier.mounts if mount.created_sub_path} if earlier else set()
        hidden = earlier.hidden if earlier and earlier.image_id == image.id else None
        mounts = list(_volume_mounts(pod, container, spec, created))
        entry.containers[spec.name] = CreatedContainer(pods.key(pod), image.id, setup, mounts, hidden)

    def created_container(self, uid: str, name: str) -> CreatedContainer | None:
        return self._entries[uid].containers.get(name) if uid in self._entries else None

    def users_of(self, storage: str) -> dict[str, str]:
        """Return the keys, by UID, of the Pods that have mounted the same files."""
        return {
            uid: container.pod_key
            for uid, entry in self._entries.items()
            for container in entry.containers.values()
            if storage and any(mount.storage == storage for mount, _ in container.mounts)
        }

    def record_before_kill(self, pod: Pod, inspection: Inspection | None) -> None:
        if entry := self._entry_of(pod):
            entry.before_kill = inspection

    def keep_last_runs(self, pod: Pod, runtime: PodRuntime) -> None:
        """Keep the output of a Job's Pod that is being removed. A Job that gives up deletes its unfinished Pods."""
        entry = self._entry_of(pod)
        if entry and (controller_of(pod) or {}).get("kind") == "Job":
            names = [each["name"] for each in init_and_regular_containers(pod["spec"]) if not is_sidecar(each)]
            runs = (_last_run(name, runtime, entry.steps.get((StepName.STOP, name))) for name in names)
            if unsuccessful := tuple(filter(None, runs)):
                self._last_runs[pods.uid(pod)] = unsuccessful
            if len(self._last_runs) > MAX_REMOVED_PODS:
                self._last_runs.popitem(last=False)

    def _entry_of(self, pod: Pod) -> _Entry | None:
        return self._entries.get(pods.uid(pod)) if self._entries else None


def _volume_mounts(
    pod: Pod, container: Container, spec: ContainerSpec, created: set[str]
) -> Iterator[tuple[MountReport, Path]]:
    """Omit the token that nearly every container has. `created` are the mounts whose subPath an earlier run lacked."""
    volumes = {volume["name"]: volume for volume in pod["spec"].get("volumes") or ()}
    by_path = {os.path.normpath(mount.container_path): mount for mount in spec.mounts}
    for wanted in container.get("volumeMounts") or ():
        path, volume = os.path.normpath(os.path.join("/", wanted["mountPath"])), volumes[wanted["name"]]
        if path not in by_path or wanted["name"].startswith("kube-api-access-"):
            continue
        mount, kind = by_path[path], min(volume.keys() - {"name"}, default="emptyDir")
        sub_path = wanted.get("subPath") or wanted.get("subPathExpr") or ""
        storage = (volume.get("hostPath") or {}).get("path", "")
        if claim := volume.get("persistentVolumeClaim"):
            storage = f"{pods.namespace(pod)}/{claim['claimName']}"
        report = MountReport(
            path,
            wanted["name"],
            kind,
            is_projected=kind in CONTENT_SOURCES,
            is_readonly=mount.readonly or bool(wanted.get("readOnly")),
            sub_path=sub_path,
            created_sub_path=mount.created_sub_path or path in created,
            storage=f"{storage}/{sub_path}" if storage and not wanted.get("subPathExpr") else "",
        )
        yield report, Path(mount.host_path)


def _last_run(name: str, runtime: PodRuntime, stop: Step | None) -> LastRun | None:
    """Return the last run that failed by itself, or else the one that was stopped."""
    instances = runtime.instances(name)
    ended = [each for each in instances if each.finished_ns and not (stop and each.finished_ns / 1e9 >= stop.began_s)]
    if not instances or (ended and not ended[0].exit_code):
        return None
    run = (ended or instances)[0]
    output = tail_text(Path(run.log_path), LAST_RUN_LINES, LAST_RUN_BYTES) if run.log_path else ""
    if len(output.encode()) >= LAST_RUN_BYTES:
        output = output.partition("\n")[2]  # a part of a Secret's value would not be redacted
    return LastRun(name, run.exit_code if ended else None, run.reason, output or run.message)
