"""The files from which a restarted kubelet learns the CPU and memory of containers that were not yet created."""

import contextlib
import os
from pathlib import Path
from typing import TYPE_CHECKING

import orjson

from kubus.actors.kubelet.environment.files import UNKNOWN_POD, PodFileManager
from kubus.actors.kubelet.pods import pod as pods

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

    from kubus.actors.kubelet.pods.resize import Allocation
    from kubus.api_types.core_v1 import Pod


def write_allocation(path: Path, allocation: Allocation, log: FilteringBoundLogger) -> None:
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(orjson.dumps(allocation))  # not synced, which would delay the start of every Pod
    except OSError as error:  # a full disk must not prevent a resize
        log.warning("failed to save the resources of a Pod", path=str(path), error=str(error))


def read_allocation(path: Path) -> Allocation:
    try:
        saved: Allocation = orjson.loads(path.read_bytes())
    except OSError, orjson.JSONDecodeError:  # the Pod is new, or a crash interrupted the write
        return {}
    return saved


class SimulatedPodFiles(PodFileManager):
    """The files of a simulated node, which keeps only allocations. Most of its Pods start at once, and have none."""

    def __init__(self, directory: Path, log: FilteringBoundLogger) -> None:
        self._directory, self._log = directory, log
        self._uids: set[str] = set()
        with contextlib.suppress(FileNotFoundError):  # no Pod has needed a file
            self._uids.update(os.listdir(directory))

    def save_allocation(self, uid: str, allocation: Allocation) -> None:
        if any(allocation.values()):  # a BestEffort Pod cannot be resized
            self._uids.add(uid)
            write_allocation(self._directory / uid, allocation, self._log)

    def saved_allocation(self, uid: str) -> Allocation:
        return read_allocation(self._directory / uid) if uid in self._uids else {}

    async def remove(self, pod: Pod) -> None:
        if (uid := pods.uid(pod)) in self._uids:
            (self._directory / uid).unlink(missing_ok=True)
            self._uids.remove(uid)

    def pods_on_disk(self) -> dict[str, tuple[str, str]]:
        return dict.fromkeys(sorted(self._uids), UNKNOWN_POD)
