"""Starts and kills the operator under test: a command, an actor or a Deployment."""

import contextlib
import os
import re
import signal
import subprocess
import time
from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import psutil

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import Object
from kubus.bus import BusError, RemoteError
from kubus.cluster.client.method_calls import find_actor
from kubus.cluster.redirection.redirection import Redirection
from kubus.containerd.container_processes import container_pids
from kubus.containerd.paths import containerd_paths
from kubus.explore.connections import Attempt
from kubus.explore.pod_proxy import PodProxy
from kubus.explore.processes import Descendants
from kubus.explore.scenario import ExplorationError, redirect
from kubus.explore.stand_in.installation import Installation
from kubus.harness.clean_state import kill_pod_processes
from kubus.harness.cluster import ResettableCluster
from kubus.harness.guardian import Guardian, start_guarded
from kubus.harness.launched_cluster import eventually
from kubus.path_checks import path_exists
from kubus.runtime.user_files.documents import LARGE_SETTINGS, read_settings
from kubus.runtime.user_files.writing import dump_yaml
from kubus.verdict import last_lines

DEFAULT_ACCOUNT = "default/kubus-explore"
ADMIN_BINDING = "kubus-explore"
CLASS_ROLE = "operator"  # the role of an actor that is given as MODULE:CLASS
BUILT_IN_USERS = {"controller-manager": "system:kube-controller-manager", "scheduler": "system:kube-scheduler"}
TOKEN_LIFETIME_S = 365 * 86400  # a step may advance the cluster's time
RESTART_DELAYS_S = (0.0, 0.1, 0.5, 1.0)  # after consecutive exits; shorter than a kubelet's, to keep runs short
CHILDREN_REFRESH_S = 1.0  # listing the children of a process lists all processes
LOG_LINES = 15
_COLOR_CODE = re.compile("\x1b\\[[0-9;]*m")


@dataclass(frozen=True)
class OperatorSpec:
    """Exactly one of `command`, `actor` and `deployment` is set."""

    command: Sequence[str] = ()
    actor: str = ""
    deployment: str = ""
    service_account: str = ""
    own_rbac: bool = False
    installation: Installation | None = None  # the command stands in for its Deployment
    sandbox: bool = False

    def __post_init__(self) -> None:
        if sum(map(bool, (self.command, self.actor, self.deployment))) != 1:
            raise ExplorationError("name exactly one operator: a command, an actor or a Deployment")
        if self.service_account and not self.command:
            raise ExplorationError("only a command can run as a given ServiceAccount")

    def create(self, cluster: ResettableCluster) -> Operator:
        return (Command if self.command else _Actor if self.actor else _Deployment)(self, cluster)


class Operator:
    def __init__(self, spec: OperatorSpec, cluster: ResettableCluster) -> None:
        self.spec = spec
        self.cluster = cluster
        self.user = ""
        self.leases: set[tuple[str, str]] = set()  # that the operator has written
        self.crashes: list[str] = []  # how each process ended that failed by itself in this run
        self.service_ports: dict[str, int] = {}  # the loopback ports of its webhooks, by NAMESPACE/SERVICE:PORT
        self.proxy: PodProxy | None = None
        self.connections: deque[Attempt] = deque()  # the threads of the sandbox and the proxy append to it

    def install(self) -> list[str]:
        """Create the objects that all runs share, and return notes for the user."""
        return []

    def warnings(self) -> list[str]:
        """Return what the runs so far suggest to be a mistake in the scenario."""
        return []

    def observe(self, resource: str, obj: Object) -> None:
        """Take note of a new or changed object."""
        if self.proxy is not None and resource in ("pods", "services"):
            self.proxy.note_address(obj)

    def close(self) -> None:
        if self.proxy is not None:
            self.proxy.close()

    def prepare(self) -> None:
        """Set `user`, and create its credentials. The scenario's setup has run."""

    def start(self) -> None:
        raise NotImplementedError

    def kill(self) -> None:
        """End the operator's work until `start`. This is idempotent."""
        raise NotImplementedError

    def release(self) -> None:
        """Hand the operator back to the cluster after a run."""

    def allow_exit(self) -> None:
        """Let the operator end together with its cluster."""

    def pids(self) -> list[int]:
        raise NotImplementedError

    def is_starting(self) -> bool:
        """Return whether the operator runs, but does not serve its webhooks yet."""
        return False

    def restart_if_exited(self) -> bool:
        """Restart the operator if it has exited, unless the cluster does. Return whether it has exited."""
        return False

    def is_own_object(self, obj: Object) -> bool:
        """Return whether an object runs the operator, and therefore changes with each kill."""
        return False

    def output(self) -> str:
        """Return what the operator has printed in this run."""
        return _COLOR_CODE.sub("", self._read_output())

    def log(self) -> str:
        return last_lines(self.output(), LOG_LINES)

    def _read_output(self) -> str:
        raise NotImplementedError

    def _grant_all_permissions(self) -> None:
        if self.spec.own_rbac or self.spec.service_account or self.spec.installation:
            return
        group = "rbac.authorization.k8s.io"
        binding = {"apiVersion": f"{group}/v1", "kind": "ClusterRoleBinding", "metadata": {"name": ADMIN_BINDING}}
        role = {"apiGroup": group, "kind": "ClusterRole", "name": "cluster-admin"}
        self.cluster.apply(binding | {"roleRef": role, "subjects": [{"kind": "User", "name": self.user}]})

    def _expire_leases(self) -> None:
        """Delete the Leases of the killed process, so that its successor need not wait until they expire."""
        while self.leases:
            namespace, name = self.leases.pop()
            delete_if_exists(self.cluster, "leases.coordination.k8s.io", name, namespace)


class Command(Operator):
    def __init__(self, spec: OperatorSpec, cluster: ResettableCluster) -> None:
        super().__init__(spec, cluster)
        self._process: subprocess.Popen[bytes] | None = None
        self._guardian: Guardian | None = None
        self._redirection: Redirection | None = None
        self._kubeconfig = cluster.data_dir / "admin" / "operator.kubeconfig"
        self._log = cluster.data_dir / "admin" / "operator.log"
        self._account = spec.service_account or DEFAULT_ACCOUNT
        self._has_lasting_account = False  # whether the resets keep its ServiceAccount and permissions
        self._server = self._token = ""
        self._exits = 0
        self._exited_at: float | None = None
        self._children, self._children_listed_at = Descendants(), 0.0

    def install(self) -> list[str]:
        self._create_account()
        self._has_lasting_account = True
        return []

    def _create_account(self) -> None:
        namespace, name = _split_name(self._account)
        self.user = f"system:serviceaccount:{namespace}:{name}"
        if self._account == DEFAULT_ACCOUNT and not self.spec.service_account:
            self.cluster.apply({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": name}})
        self._grant_all_permissions()

    def prepare(self) -> None:
        namespace, name = _split_name(self._account)
        self._exits = 0
        if not self._has_lasting_account:
            self._create_account()
        request = {"spec": {"expirationSeconds": TOKEN_LIFETIME_S}}
        try:
            issued = self.cluster._with_api(
                lambda api: api.create("serviceaccounts", request, namespace, subresource="token", name=name)
            )
        except ApiError as error:
            raise ExplorationError(f"{error.message}; create the ServiceAccount in the scenario's setup") from error
        config = read_settings(self.cluster.kubeconfig, LARGE_SETTINGS).value
        self._server, self._token = config["clusters"][0]["cluster"]["server"], issued["status"]["token"]
        config["users"][0]["user"] = {"token": self._token}
        config["contexts"][0]["context"]["namespace"] = namespace
        self._kubeconfig.write_text(dump_yaml(config))
        self._log.write_text("")
        self._redirection = redirect(self.cluster, self._kubeconfig)  # anew, because it may copy that file

    def start(self) -> None:
        command = [word.replace("{kubeconfig}", str(self._kubeconfig)) for word in self.spec.command]
        assert self._redirection is not None
        environment = dict(self._redirection.launch().environment)
        environment.setdefault("PYTHONUNBUFFERED", "1")  # a kill would lose the buffered output
        self._launch(command, environment | (self.proxy.variables() if self.proxy else {}))

    def _launch(self, command: Sequence[str], variables: Mapping[str, str]) -> None:
        self._spawn(command, variables)

    def _spawn(self, command: Sequence[str], environment: Mapping[str, str], descriptors: Sequence[int] = ()) -> None:
        self._children, enter = Descendants(), self._redirection.launch().enter if self._redirection else None
        try:
            with self._log.open("ab") as log:
                self._process, self._guardian = start_guarded(
                    command,
                    enter,
                    env=environment,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    pass_fds=descriptors,
                )
        except OSError as error:
            raise ExplorationError(f"cannot start the operator {command[0]}: {error.strerror}") from error
        self._exited_at, self._children_listed_at = None, time.monotonic() - CHILDREN_REFRESH_S / 2

    def kill(self) -> None:
        process, self._process = self._process, None
        if process is not None:
            with contextlib.suppress(ProcessLookupError, PermissionError):  # the whole group has exited
                os.killpg(process.pid, signal.SIGKILL)
            if self._guardian is not None:
                self._guardian.close()
            process.wait()
            self._expire_leases()

    def pids(self) -> list[int]:
        if self._process is None:
            return []
        if time.monotonic() > self._children_listed_at + CHILDREN_REFRESH_S:
            self._children.refresh(self._process.pid)
            self._children_listed_at = time.monotonic()
        return [self._process.pid, *self._children.pids]

    def restart_if_exited(self) -> bool:
        if self._process is None or self._process.poll() is None:
            return False
        self._exited_at = self._exited_at or time.monotonic()
        if time.monotonic() >= self._exited_at + RESTART_DELAYS_S[min(self._exits, len(RESTART_DELAYS_S) - 1)]:
            self._exits += 1
            if status := self._process.returncode:
                self.crashes.append(f"exited with status {status}" if status > 0 else f"was ended by signal {-status}")
            self.kill()
            self.start()
            return True
        return False

    def _read_output(self) -> str:
        return _read_text(self._log)


class _Actor(Operator):
    """The supervisor restarts a killed actor at once, so the actor is paused until it should start again."""

    def __init__(self, spec: OperatorSpec, cluster: ResettableCluster) -> None:
        super().__init__(spec, cluster)
        actors = cluster.status()
        try:
            self._name = find_actor(list(actors), CLASS_ROLE if ":" in spec.actor else spec.actor)
            role = actors[self._name].role
        except (BusError, KeyError) as error:
            raise ExplorationError(f"cannot use the actor {spec.actor}: {error}") from error
        if sum(actor.role == role for actor in actors.values()) > 1 or role in ("state", "apiserver", "kubelet"):
            raise ExplorationError(f"{spec.actor} must be the only actor of a custom role, or a controller manager")
        self._is_built_in = role in BUILT_IN_USERS
        self.user = BUILT_IN_USERS.get(role, f"kubus:{role}")
        self._pid = self._paused_pid = 0
        self._log = cluster.data_dir / "logs" / f"{self._name}.log"
        self._log_start = 0

    def prepare(self) -> None:
        self._log_start = self._log.stat().st_size if path_exists(self._log) else 0
        if not self._is_built_in:
            self._grant_all_permissions()

    def start(self) -> None:
        killed, self._paused_pid = self._signal(signal.SIGKILL), 0
        self._pid = self._wait_for_process(other_than=killed)

    def kill(self) -> None:
        self._pid = 0
        self._paused_pid = self._signal(signal.SIGSTOP)
        if not self._is_built_in:  # a built-in actor keeps its identity, and so renews its own Lease
            self._expire_leases()

    def release(self) -> None:
        if self._is_built_in:  # the reset needs it
            self._signal(signal.SIGCONT)

    def allow_exit(self) -> None:
        if self._paused_pid:  # otherwise the supervisor would wait for the whole grace period
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._paused_pid, signal.SIGCONT)

    def pids(self) -> list[int]:
        return [self._pid] if self._pid else []

    def restart_if_exited(self) -> bool:
        if not self._pid or psutil.pid_exists(self._pid):
            return False
        self.crashes.append("crashed")
        self._pid = self._wait_for_process(other_than=self._pid)
        return True

    def _read_output(self) -> str:
        return _read_text(self._log, self._log_start)

    def _signal(self, number: int) -> int:
        try:
            return self.cluster.kill(self._name, int(number))
        except RemoteError:  # it has crashed, and is waiting for its restart
            self._wait_for_process(other_than=0)
            return self.cluster.kill(self._name, int(number))

    def _wait_for_process(self, other_than: int) -> int:
        def new_pid() -> int:
            pid = self.cluster.status()[self._name].pid
            return pid if pid != other_than else 0

        return int(eventually(new_pid, f"{self._name} has a new process", 60.0))


class _Deployment(Operator):
    """A kill scales the Deployment to zero, so that a container's restart back-off does not slow the run down."""

    def __init__(self, spec: OperatorSpec, cluster: ResettableCluster) -> None:
        super().__init__(spec, cluster)
        if not cluster.real:
            raise ExplorationError("a Deployment cannot run on simulated nodes")
        self._namespace, self._name = _split_name(spec.deployment)
        self._deployment: Object = {}
        self._ended_pods: set[str] = set()  # UIDs of those that have crashed, or that `kill` has ended
        self._pids: tuple[float, list[int]] = (0.0, [])

    def prepare(self) -> None:
        try:
            self._deployment = self.cluster.get("deployments.apps", self._name, self._namespace)
        except ApiError as error:
            raise ExplorationError(f"{error.message}; apply the Deployment in the scenario's setup") from error
        account = self._deployment["spec"]["template"]["spec"].get("serviceAccountName") or "default"
        self.user = f"system:serviceaccount:{self._namespace}:{account}"
        self._grant_all_permissions()

    def start(self) -> None:
        self._scale(1)

    def kill(self) -> None:
        if not self._deployment:
            return
        self._scale(0)
        eventually(self._kill_pods, f"the Pods of {self._name} are gone", 60.0)
        self._expire_leases()

    def release(self) -> None:
        self._deployment = {}

    def pids(self) -> list[int]:
        if time.monotonic() > self._pids[0] + CHILDREN_REFRESH_S:
            uids, data_dir = [pod["metadata"]["uid"] for pod in self._pods()], self.cluster.data_dir
            nodes = [containerd_paths(data_dir, node.name) for node in (data_dir / "nodes").glob("*/")]
            self._pids = time.monotonic(), [pid for paths in nodes for pid in container_pids(paths, uids)]
        return self._pids[1]

    def is_own_object(self, obj: Object) -> bool:
        return belongs_to_deployment(obj, self._deployment)

    def observe(self, resource: str, obj: Object) -> None:
        if resource != "pods" or not self.is_own_object(obj) or obj["metadata"].get("deletionTimestamp"):
            return
        if obj["metadata"]["uid"] not in self._ended_pods and (crash := _find_crash(obj)):
            self._ended_pods.add(obj["metadata"]["uid"])
            self.crashes.append(f"exited with status {crash.status}")

    def _read_output(self) -> str:
        try:
            return "\n".join(map(self._pod_log, self._pods()))
        except ApiError as error:
            return error.message

    def _pod_log(self, pod: Object) -> str:
        if crash := _find_crash(pod):
            return self.cluster.logs(pod, container=crash.container, previous=crash.is_previous)
        return self.cluster.logs(pod)

    def _scale(self, replicas: int) -> None:
        patch = {"spec": {"replicas": replicas}}
        self.cluster._with_api(lambda api: api.patch("deployments.apps", self._name, patch, self._namespace))

    def _pods(self) -> list[Object]:
        return [pod for pod in self.cluster.objects("pods", self._namespace) if self.is_own_object(pod)]

    def _kill_pods(self) -> bool:
        pods = self._pods()
        self._ended_pods.update(pod["metadata"]["uid"] for pod in pods)
        kill_pod_processes(self.cluster.data_dir, [pod["metadata"]["uid"] for pod in pods])
        for pod in pods:
            delete_if_exists(self.cluster, "pods", pod["metadata"]["name"], self._namespace, grace_period_s=0)
        return not pods


class _Crash(NamedTuple):
    container: str
    status: int
    is_previous: bool  # whether the kubelet has moved on to the container's next instance


def _find_crash(pod: Object) -> _Crash | None:
    for container in pod.get("status", {}).get("containerStatuses", ()):
        for state in ("state", "lastState"):
            if status := container.get(state, {}).get("terminated", {}).get("exitCode"):
                return _Crash(container["name"], status, state == "lastState")
    return None


def belongs_to_deployment(obj: Object, deployment: Object) -> bool:
    """Return whether an object is the Deployment, or one of its ReplicaSets or Pods."""
    metadata, name = obj["metadata"], deployment["metadata"]["name"]
    if metadata.get("namespace") != deployment["metadata"]["namespace"]:
        return False
    if obj["kind"] == "Deployment":
        return bool(metadata["name"] == name)
    labels = deployment["spec"]["template"]["metadata"]["labels"]
    return obj["kind"] in ("Pod", "ReplicaSet") and labels.items() <= (metadata.get("labels") or {}).items()


def delete_if_exists(
    cluster: ResettableCluster, resource: str, name: str, namespace: str | None, **options: Any
) -> None:
    try:
        cluster._with_api(partial(ApiClient.delete, resource=resource, name=name, namespace=namespace, **options))
    except ApiError as error:
        if error.code != 404:
            raise


def _split_name(text: str) -> tuple[str, str]:
    namespace, _, name = text.rpartition("/")
    return namespace or "default", name


def _read_text(path: Path, start: int = 0) -> str:
    return path.read_bytes()[start:].decode(errors="replace") if path_exists(path) else ""
