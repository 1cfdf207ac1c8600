"""`AsyncCluster`, the implementation of the Python client."""

import os
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import TYPE_CHECKING, Self

from kubus.api.meta import key_of
from kubus.bus.address import node_of
from kubus.bus.errors import Unavailable
from kubus.client import deferred
from kubus.client.commands import (
    COMMAND_LINE,
    COMMAND_TIMEOUT_S,
    CommandFailedError,
    ExecTimeoutError,
    environment_for,
    run_command,
)
from kubus.client.faults import FaultMethods
from kubus.client.objects import DEFAULT_WAIT_TIMEOUT_S, ObjectMethods
from kubus.cluster.client.connection import operation, select_data_dir
from kubus.cluster.client.targets import OMITTED, Omitted, parse_target
from kubus.cluster.client.time_limits import time_left_s
from kubus.cluster.up.records import running_config
from kubus.path_checks import is_regular_file, path_exists
from kubus.runtime.names import parse_actor_name
from kubus.runtime.objects import Object, ReadOnlyObject, ResourceName
from kubus.runtime.supervisor.datadir import ROOTLESS_DIR, has_provider

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod
    from kubus.diagnosis.problems import Problem
    from kubus.tracing.model import Trace

IMAGE_TIMEOUT_S = 600.0  # allows for an image of several GiB on a slow disk
RESTART_TIMEOUT_S = 600.0  # longer than the limits of `kubus restart` for one actor, whose errors name the cause


class AsyncCluster(ObjectMethods, FaultMethods):
    """The asyncio form of `kubus.Cluster`. It serves one event loop.

    A `resource` is a name such as "pods", "deploy" or "deployments.apps", or a `ResourceName`, which also gives the
    objects a static type. The namespace is ignored for a cluster-scoped resource. A rejected request raises ApiError.

    A method for one object takes that object, "KIND/NAME", or a resource and a name. `timeout_s` limits a whole call.

    kubeconfig  the path of a kubeconfig for any Kubernetes client
    verdicts    the verdict of each `wait`
    """

    def __init__(self, data_dir: Path) -> None:
        super().__init__(data_dir)
        self.kubeconfig = self.data_dir / "kubeconfig"
        self._enter_network: Sequence[str] = ()  # the prefix of commands, if the cluster has its own network namespace
        self._views: dict[str, AsyncCluster] = {}  # the open results of `through`

    @property
    def real(self) -> bool:
        """Whether containers run. Otherwise, the nodes are simulated."""
        return deferred.simulate.has_real_nodes(running_config(self.data_dir))

    def through(self, node: str) -> AsyncCluster:
        """Return a client that reads and writes objects only through the API server of `node`, even if cut off.

        It is closed with this client. Raises ValueError if the node has no API server.
        """
        if (view := self._views.get(node)) is None:
            view = self._views[node] = self._connect_through(node)
            view._opened.callback(self._views.pop, node, None)
            self._opened.callback(view._opened.close)
        return view

    # -- actors

    async def restart(self, actor: str, *, timeout_s: float = RESTART_TIMEOUT_S) -> None:
        """Restart an actor, or those of a node, as `kubus restart` does. Raises CommandFailedError with the cause.

        The restart is graceful, and the call returns when the actors serve again.

        Args:
            actor: A name such as "state@m1", a role or a node.
            timeout_s: The time limit of the whole call, in seconds.
        """
        await self._run_command(*COMMAND_LINE, "restart", parse_actor_name(actor), timeout_s=timeout_s)

    async def actor_log(self, actor: str, *, tail: int | None = None, timeout_s: float = COMMAND_TIMEOUT_S) -> str:
        """Return the JSON lines of an actor's log, as `kubus logs` does. Raises CommandFailedError.

        Args:
            actor: A name such as "state@m1", or a role.
            tail: Return only this many of the last lines.
            timeout_s: The time limit of the whole call, in seconds.
        """
        options = [] if tail is None else [f"--tail={tail}"]
        return await self._run_command(*COMMAND_LINE, "logs", parse_actor_name(actor), *options, timeout_s=timeout_s)

    # -- Pods

    @operation
    async def logs[ObjectT: ReadOnlyObject = Object](
        self,
        pod: ResourceName[ObjectT] | str | ObjectT,
        name: str | Omitted = OMITTED,
        *,
        namespace: str = "default",
        container: str = "",
        previous: bool = False,
        tail: int | None = None,
        timeout_s: float | None = None,
    ) -> str:
        """Return a container's log.

        Args:
            pod: A Pod's name. For a Pod, Service or workload, also the object, its "KIND/NAME" or its resource.
            name: The object's name, if the first argument is only a resource.
            namespace: The object's namespace, unless you pass an object that has one.
            container: The container's name. The default is the one that kubectl would choose.
            previous: Read the log of the run before the container's last restart.
            tail: Return only this many of the last lines.
            timeout_s: The time limit of the whole call, in seconds.
        """
        found, _ = await deferred.pod_access.find_pod(self._api, pod, name, namespace)
        return await deferred.pod_access.read_log(self._api, found, container, previous=previous, tail=tail)

    @operation
    async def exec[ObjectT: ReadOnlyObject = Object](
        self,
        pod: ResourceName[ObjectT] | str | ObjectT,
        *command: str,
        name: str | Omitted = OMITTED,
        namespace: str = "default",
        container: str = "",
        stdin: str = "",
        timeout_s: float | None = None,
    ) -> str:
        """Run a command in a container and return its output. Raises CommandFailedError if it fails or times out.

        Args:
            pod: A Pod's name. For a Pod, Service or workload, also the object, its "KIND/NAME" or its resource.
            command: The program and its arguments. No shell interprets them.
            name: The object's name, if the first argument is only a resource.
            namespace: The object's namespace, unless you pass an object that has one.
            container: The container's name. The default is the one that kubectl would choose.
            stdin: The text for the standard input.
            timeout_s: The seconds after which the command is killed, by default 60.
        """
        if not command or not all(isinstance(word, str) for word in command):
            raise TypeError('pass the command as separate strings, as in exec("web", "ls", "/")')
        limit_s = DEFAULT_WAIT_TIMEOUT_S if timeout_s is None else timeout_s
        found, _ = await deferred.pod_access.find_pod(self._api, pod, name, namespace)
        endpoint = await self._kubelet_endpoint(found)
        status, stdout, stderr = await deferred.pod_access.run_in_container(
            self._actor_client, endpoint, found, container, command, stdin, time_left_s(limit_s)
        )
        if status != 0:
            outcome = f"timed out after {limit_s:g} s" if status is None else f"exit {status}"
            message = f"{' '.join(command)} in Pod {key_of(found)}: {outcome}\n{stdout}\n{stderr}"
            kind = ExecTimeoutError if status is None else CommandFailedError
            raise kind(message, status, stdout, stderr)
        return stdout

    @operation
    async def port_forward[ObjectT: ReadOnlyObject = Object](
        self,
        pod: ResourceName[ObjectT] | str | ObjectT,
        port: int | str,
        *,
        name: str | Omitted = OMITTED,
        namespace: str = "default",
        timeout_s: float | None = None,
    ) -> AbstractContextManager[int]:
        """Return a context manager that forwards a free port at 127.0.0.1 to a Pod, and provides the port's number.

        Args:
            pod: A Pod's name. For a Pod, Service or workload, also the object, its "KIND/NAME" or its resource.
            port: The number or name of a port of the Pod, or of the Service if `pod` names one.
            name: The object's name, if the first argument is only a resource.
            namespace: The object's namespace, unless you pass an object that has one.
            timeout_s: The time limit of the whole call, in seconds.
        """
        found, named = await deferred.pod_access.find_pod(self._api, pod, name, namespace)
        number = deferred.pod_access.container_port(found, named, port)
        return deferred.pod_access.forward_port(self.data_dir, await self._kubelet_endpoint(found), found, number)

    # -- images

    async def load(self, archive: str | os.PathLike[str], *, timeout_s: float = IMAGE_TIMEOUT_S) -> None:
        """Import an image archive, such as the output of `docker save`, into all nodes except simulated ones.

        Args:
            archive: The path of the archive.
            timeout_s: The time limit of the whole call, in seconds.
        """
        if not is_regular_file(Path(archive)):
            raise FileNotFoundError(archive)
        if self.real:
            await self._run_command(*COMMAND_LINE, "image", "import", os.fspath(archive), timeout_s=timeout_s)

    async def build(
        self,
        folder: str | os.PathLike[str],
        name: str,
        *,
        dockerfile: str | os.PathLike[str] | None = None,
        arguments: Mapping[str, str] | None = None,
        target: str = "",
        cache: bool = True,
        secrets: Mapping[str, str | os.PathLike[str]] | None = None,
        timeout_s: float = IMAGE_TIMEOUT_S,
    ) -> None:
        """Build an image from a directory and import it into all nodes.

        With simulated nodes, the Dockerfile is only validated. Raises BuildError, a ValueError, if it is invalid or
        unsupported.

        Args:
            folder: The build context.
            name: The name of the image, such as "site:test".
            dockerfile: The Dockerfile, instead of the one in `folder`.
            arguments: The values of the Dockerfile's ARG instructions.
            target: The stage to build, by default the last one.
            cache: Whether the results of earlier builds may be reused.
            secrets: The file for each ID in `RUN --mount=type=secret`.
            timeout_s: The time limit of the whole call, in seconds.
        """
        named = Path(dockerfile) if dockerfile is not None else None
        deferred.dockerfile.load_dockerfile(Path(folder), named, arguments, target)
        if self.real:
            words = [os.fspath(folder), name]
            words += ["--file", os.fspath(named)] if named is not None else []
            words += ["--target", target] if target else []
            words += [] if cache else ["--no-cache"]
            words += [word for pair in (arguments or {}).items() for word in ("--build-arg", "=".join(pair))]
            secret_options = (f'id={key},"src={os.fspath(file)}"' for key, file in (secrets or {}).items())
            words += [word for secret in secret_options for word in ("--secret", secret)]
            await self._run_command(*COMMAND_LINE, "image", "build", *words, timeout_s=timeout_s)

    # -- commands

    async def run(self, *command: str, stdin: str = "", timeout_s: float = COMMAND_TIMEOUT_S) -> str:
        """Run a command in a network namespace that reaches the cluster's Services and Pods, and return its output.

        Args:
            command: The program and its arguments. No shell interprets them.
            stdin: The text for the standard input.
            timeout_s: The time limit of the whole call, in seconds.
        """
        self._require_all_apiservers("run")
        needs_shell = path_exists(self.data_dir / ROOTLESS_DIR) or has_provider(self.data_dir)
        shell = (*COMMAND_LINE, "shell", "--") if needs_shell else ()
        await self._begin_call()
        redirection = deferred.redirection.lasting_redirection(self.data_dir, deferred.redirection.Scope.COMMAND)
        environment, enter = redirection.launch(environment_for(self.data_dir))
        return await run_command([*self._enter_network, *shell, *command], environment, stdin, timeout_s, enter)

    async def kubectl(self, *words: str, stdin: str = "", timeout_s: float = COMMAND_TIMEOUT_S) -> str:
        """Run kubectl, which must be installed, and return its output.

        Args:
            words: The arguments, as in `kubectl("get", "pods")`.
            stdin: The text for the standard input.
            timeout_s: The time limit of the whole call, in seconds.
        """
        self._require_all_apiservers("kubectl")
        return await self._run_command("kubectl", *words, stdin=stdin, timeout_s=timeout_s)

    def environment(self) -> dict[str, str]:
        """Return the environment in which all clients find this cluster, and no other.

        Raises RuntimeError if a program could still reach a remote cluster by accident.
        """
        redirection = deferred.redirection.lasting_redirection(self.data_dir, deferred.redirection.Scope.ENVIRONMENT)
        return dict(redirection.launch(environment_for(self.data_dir)).environment)

    # -- traces

    @operation
    async def problems(self, namespace: str | None = None, *, timeout_s: float | None = None) -> list[Problem]:
        """Return the objects that do not work, as `kubus problems` does.

        Args:
            namespace: The namespace to examine, instead of the whole cluster.
            timeout_s: The time limit of the whole call, in seconds.
        """
        survey = await self._machines.survey()
        actors = await deferred.custom_actors.find_failing_actors(self._api, survey, namespace)
        ports = await deferred.port_conflicts.find_port_conflicts(survey, namespace)
        return actors + ports + await deferred.problems.find_problems(self._api, namespace)

    @operation
    async def set_tracing(self, enabled: bool = True, *, timeout_s: float | None = None) -> None:
        """Start recording traces, or stop and discard them. Raises Unavailable if an actor does not respond.

        Args:
            enabled: Whether to record traces.
            timeout_s: The time limit of the whole call, in seconds.
        """
        states = await deferred.collector.Collector(self._actor_client, await self._current_names()).switch(enabled)
        if others := [name for name, is_on in states.items() if is_on is not enabled]:
            raise Unavailable(f"tracing is now {'on' if enabled else 'off'}, except in {', '.join(others)}")

    @operation
    async def trace[ObjectT: ReadOnlyObject = Object](
        self,
        target: ResourceName[ObjectT] | str | ObjectT,
        namespace: str = "default",
        *,
        name: str | Omitted = OMITTED,
        timeout_s: float | None = None,
    ) -> Trace:
        """Return what the latest change to an object such as "deployment/web" has caused. `str()` of it is a tree.

        Raises NoTraceError if no such change was recorded, and ValueError for an invalid target.

        Args:
            target: An object, a "KIND/NAME", or a resource such as "pods".
            namespace: The object's namespace, unless you pass an object that has one.
            name: The object's name, if the first argument is only a resource.
            timeout_s: The time limit of the whole call, in seconds.
        """
        if not isinstance(target, str) or name is not OMITTED:
            named = parse_target(target, name, namespace)
            target, namespace = f"{named.unversioned_resource}/{named.name}", named.namespace or ""
        return await deferred.reader.find_trace(self._actor_client, await self._current_names(), target, namespace)

    def _connect_through(self, node: str) -> Self:
        servers = self._names.of_role("apiserver")
        if not (selected := [name for name in servers if node in (name, node_of(name))]):
            nodes = ", ".join(dict.fromkeys(map(node_of, servers)))
            raise ValueError(f"{node!r} is not a node with an API server; choose from {nodes}")
        second = self._connect_again()
        second._only_apiservers = selected
        return second

    def _require_all_apiservers(self, method: str) -> None:
        if self._only_apiservers:
            raise ValueError(
                f"{method}() would not use only {self._only_apiservers[0]}, because the kubeconfig selects its server; "
                "with through(), use methods such as apply() and get()"
            )

    def _connect_again(self) -> Self:
        second = super()._connect_again()
        second.verdicts, second._enter_network = self.verdicts, self._enter_network
        second._only_apiservers = self._only_apiservers
        return second

    async def _kubelet_endpoint(self, pod: Pod) -> str:
        await self._look_for(kubelet := await deferred.pod_access.find_real_kubelet(self._api, pod))
        return self._names.work(kubelet)

    async def _run_command(self, *command: str, stdin: str = "", timeout_s: float) -> str:
        await self._begin_call()
        return await run_command([*self._enter_network, *command], environment_for(self.data_dir), stdin, timeout_s)


def connect_async(data_dir: str | os.PathLike[str] | None = None, *, name: str | None = None) -> AsyncCluster:
    """Connect to the cluster in `data_dir` or with this `name`, like `kubus.connect`, for use with `async with`."""
    return AsyncCluster(select_data_dir(data_dir, name))
