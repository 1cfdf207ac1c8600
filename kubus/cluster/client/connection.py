"""`kubus.connect()` and `Cluster`, the handle to a running cluster. The command line uses them too.

Any user who can open the data directory can call and kill every actor. In a multi-machine cluster, the data directory
of a control-plane machine has the keys to reach the actors on all machines.
"""

import getpass
import os
import signal as signals
import socket
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Any, Self

from kubus.bus.address import Directory, ipc_endpoint
from kubus.bus.blocking import BlockingClient
from kubus.bus.client import Client
from kubus.bus.pubsub import Hint
from kubus.cluster.client.method_calls import CALL_TIMEOUT_S, NON_ACTOR_ROLE, MethodCaller, NotRunning, find_actor
from kubus.cluster.named_clusters import DEFAULT_NAME, address_cluster, data_dir_for
from kubus.runtime.supervisor import messages
from kubus.runtime.supervisor.datadir import lock_holder_pid
from kubus.runtime.supervisor.messages import ChildStatus, KillRequest, Status, StatusRequest
from kubus.runtime.supervisor.rundir import find_run_dir

if TYPE_CHECKING:
    from kubus.chaos.observations import Event
    from kubus.chaos.plan import ScheduledFault
    from kubus.chaos.timeline import Timeline
    from kubus.cluster.history.revisions import History


class Cluster:
    """A connection to a running cluster, as returned by `kubus.connect()`. Each call looks up its component."""

    def __init__(self, data_dir: Path) -> None:
        self.data_dir = Path(os.path.abspath(data_dir))
        if not lock_holder_pid(self.data_dir):
            message = f"no cluster is running in {self.data_dir}; start one with `kubus up`"
            raise NotRunning(address_cluster(message, self.data_dir))
        self._run_dir = find_run_dir(self.data_dir)
        self._client = BlockingClient(default_sender_name())  # for the local supervisor
        self._cached_actor_client: BlockingClient | None = None  # for all actors, with keys for those on other machines
        self._caller: MethodCaller | None = None

    def call(
        self,
        actor: str,
        method: str,
        arguments: Mapping[str, Any] | None = None,
        /,
        *,
        timeout_s: float = CALL_TIMEOUT_S,
        **more: Any,
    ) -> Any:
        """Call an actor's method and return the reply as plain data, as in `call("state@m1", "state.status")`.

        Pass the arguments as keywords or as a mapping. `actor` may be a role if only one actor has it, and the method's
        role prefix may be omitted. Raises BusError.
        """
        given = {**(arguments or {}), **more}
        return self._actor_client.run(
            lambda client: self._get_caller(client).call(actor, method, given, timeout_s=timeout_s)
        )

    def stream(
        self,
        actor: str,
        method: str,
        arguments: Mapping[str, Any] | None = None,
        /,
        *,
        timeout_s: float = CALL_TIMEOUT_S,
        **more: Any,
    ) -> Iterator[Any]:
        """Yield the items of a streaming method until the iterator is closed. A unary method yields its one reply."""
        given = {**(arguments or {}), **more}
        return self._actor_client.each(
            lambda client: self._get_caller(client).stream(actor, method, given, timeout_s=timeout_s)
        )

    def is_stream(self, actor: str, method: str) -> bool:
        """Return whether a method streams its replies. Raises BusError."""
        return self._actor_client.run(lambda client: self._get_caller(client).resolve_method(actor, method))[1].stream

    def kill(self, actor: str, signal: int | str = "KILL") -> int:
        """Send a signal to an actor's process or a node's containerd, and return its PID.

        The supervisor restarts the process if it exits. Raises BusError, or ValueError for an invalid signal.
        """
        number = signal_number(signal)
        name = find_actor(list(self.status()), actor)
        return int(self._client.request(self._supervisor_endpoint, KillRequest(name, number)).pid)

    def tap(self, topic: str = "") -> Iterator[Hint]:
        """Yield the events that local actors publish under the prefix `topic`, until the iterator is closed.

        Events published between this call and the first iteration are not lost.
        """
        names = [
            messages.SUPERVISOR_NAME,
            *(name for name, actor in self.status().items() if actor.role != NON_ACTOR_ROLE),
        ]
        return self._client.hints([ipc_endpoint(self._run_dir, name, "events") for name in names], topic)

    def status(self) -> dict[str, ChildStatus]:
        """Return the status of each of the cluster's processes on this machine, by name."""
        return {actor.name: actor for actor in self.full_status(memory=False).actors}

    def full_status(self, *, memory: bool = True) -> Status:
        """Return the status of the process supervisor and its children. With `memory`, also measure memory use."""
        response: Status = self._client.request(self._supervisor_endpoint, StatusRequest(memory=memory))
        return response

    def history(
        self,
        resource: str,
        name: str,
        namespace: str | None = "default",
        *,
        show_secrets: bool = False,
        limit: int = 1000,
    ) -> "History":
        """Return the latest revisions of an object, oldest first. The object may have been deleted.

        `resource` is a type as kubectl accepts it, such as `deploy`. See docs/guides/history.md. Raises LookupError for
        an unknown type, ValueError for another invalid argument, and BusError if no API server responds.
        """
        from kubus.cluster.history.reader import object_history

        directory = load_actor_directory(self.data_dir, self._run_dir)
        return self._actor_client.run(
            lambda client: object_history(
                client, directory, resource, name, namespace, show_secrets=show_secrets, limit=limit
            )
        )

    def recent_history(self, limit: int = 50, *, show_secrets: bool = False) -> "History":
        """Return the latest revisions of all objects, oldest first. Raises BusError if no API server responds."""
        from kubus.cluster.history.reader import recent_history

        directory = load_actor_directory(self.data_dir, self._run_dir)
        return self._actor_client.run(
            lambda client: recent_history(client, directory, limit, show_secrets=show_secrets)
        )

    def chaos(
        self,
        *,
        seed: int = 0,
        duration_s: float = 30.0,
        faults: Sequence[str] | None = None,
        probe: str = "",
        gap_s: float = 0.0,
        steps: Sequence["ScheduledFault"] | None = None,
        shrink: bool = False,
        on_event: Callable[["Event"], None] = lambda event: None,
        probe_timeout_s: float | None = None,
        actors: str | Sequence[str] = (),
        pods: str = "",
        namespace: str = "default",
    ) -> "Timeline":
        """Inject faults, and return the timeline with its verdict. See docs/guides/chaos.md.

        `steps` replays the faults of an earlier run instead of generating them from `seed`. `shrink` searches for the
        fewest faults that reproduce a failure. Raises ValueError for invalid faults or probes, NotSteady or BusError.
        """
        from kubus.chaos.probe import PROBE_TIMEOUT_S
        from kubus.chaos.run import ChaosOptions, run_chaos

        kinds = None if faults is None else tuple(faults)
        timeout_s = PROBE_TIMEOUT_S if probe_timeout_s is None else probe_timeout_s
        names = (actors,) if isinstance(actors, str) else tuple(actors)
        schedule = None if steps is None else tuple(steps)
        wanted = ChaosOptions(
            seed, duration_s, kinds, probe, gap_s, schedule, shrink, timeout_s, names, pods, namespace
        )
        return self._actor_client.run(lambda client: run_chaos(client, self.data_dir, self._run_dir, wanted, on_event))

    def close(self) -> None:
        self._client.close()
        if self._cached_actor_client is not None:
            self._cached_actor_client.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    @property
    def _supervisor_endpoint(self) -> str:
        return ipc_endpoint(self._run_dir, messages.SUPERVISOR_NAME, "control")

    @property
    def _actor_client(self) -> BlockingClient:
        if self._cached_actor_client is None:
            self._cached_actor_client = create_blocking_client(self.data_dir)
        return self._cached_actor_client

    def _get_caller(self, client: Client) -> MethodCaller:
        if self._caller is None:
            self._caller = MethodCaller(client, load_actor_directory(self.data_dir, self._run_dir))
        return self._caller


def connect(data_dir: str | os.PathLike[str] | None = None, *, name: str | None = None) -> Cluster:
    """Connect to the cluster in `data_dir` or with this `name`. The default is that of the command line.

    Raises NotRunning, or ValueError if the name is invalid or both arguments are given.
    """
    if name is not None and data_dir is not None:
        raise ValueError("data_dir and name both select a cluster; pass only one of them")
    if name is not None:
        data_dir = data_dir_for(name)
    elif data_dir is None:
        data_dir = os.environ.get("KUBUS_DATA_DIR") or data_dir_for(os.environ.get("KUBUS_NAME") or DEFAULT_NAME)
    return Cluster(Path(data_dir))


def default_sender_name() -> str:
    """Return the name by which commands and scripts identify themselves to components in a single-machine cluster."""
    try:
        user = getpass.getuser()
    except (KeyError, OSError):
        user = "unknown"
    return f"cli@{user}-{socket.gethostname()}"


def create_blocking_client(data_dir: Path) -> BlockingClient:
    """Return a synchronous message bus client for the components of the cluster in a data directory."""
    from kubus.cluster.client.identity import load_keyring
    from kubus.cluster.up.records import recorded_config, recorded_local_nodes

    config = recorded_config(data_dir)
    keyring = load_keyring(data_dir, config, recorded_local_nodes(data_dir)) if config is not None else None
    return BlockingClient(keyring.name if keyring is not None else default_sender_name(), keyring=keyring)


def create_async_client(data_dir: Path) -> Client:
    """Return an asyncio bus client that reaches all actors of the cluster that is running on `data_dir`."""
    from kubus.cluster.client.identity import create_bus_client
    from kubus.cluster.up.records import recorded_local_nodes, running_config

    return create_bus_client(data_dir, running_config(data_dir), recorded_local_nodes(data_dir), default_sender_name())


def load_actor_directory(data_dir: Path, run_dir: Path) -> Directory:
    """Return the table that maps each component of the cluster in `data_dir` to its message bus endpoints."""
    from kubus.api.addresses import bus_endpoints
    from kubus.cluster.compose import actor_names, possible_kubelet_processes
    from kubus.cluster.up.records import recorded_config, recorded_local_nodes

    config = recorded_config(Path(data_dir).absolute())
    if config is None:
        return Directory(run_dir, [])
    local = actor_names(config, recorded_local_nodes(Path(data_dir).absolute()))
    elsewhere = {name: sockets for name, sockets in bus_endpoints(config).items() if name not in local}
    more_kubelets = [name for name in possible_kubelet_processes(config) if (run_dir / f"{name}.control").exists()]
    return Directory(run_dir, [*actor_names(config), *more_kubelets], elsewhere)


def signal_number(given: int | str) -> int:
    """Convert a signal number or name, with or without SIG, to its number. Raises ValueError if it is invalid."""
    text = str(given)
    if text.isdigit() and int(text) in signals.valid_signals():
        return int(text)
    name = text.upper() if text.upper().startswith("SIG") else f"SIG{text.upper()}"
    try:
        return signals.Signals[name].value
    except KeyError:
        raise ValueError(f"{text} is not a valid signal name or number") from None
