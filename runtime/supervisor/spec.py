"""Specifications of the supervisor's children, and the restart policy."""

from pathlib import Path
from typing import Any

import msgspec

from kubus.backoff import backoff_delay_s
from kubus.runtime.forkserver.messages import PrivilegeDropSpec, SandboxSpec


class ActorLaunchSpec(msgspec.Struct, frozen=True, tag="actor"):
    """The settings for starting a child process that runs an actor class."""

    target: str  # module and class, as "kubus.actors.state.actor:StateActor"
    settings: dict[str, Any] = {}
    remote: dict[str, dict[str, str]] = {}  # local actors that this actor nevertheless reaches over the network
    restraint: PrivilegeDropSpec | None = None  # set if the actor does not need root privileges
    sandbox: SandboxSpec | None = None  # of a custom actor whose role has a user in `ClusterSettings.custom_users`


class CommandLaunchSpec(msgspec.Struct, frozen=True, tag="command"):
    """The settings for starting a child process that executes an external program."""

    argv: list[str]
    socket: str = ""  # a Unix socket that accepts connections once the program is ready; empty skips the check
    env: dict[str, str] = {}  # added to the supervisor's own environment
    cwd: str = "/"
    grpc_method: str = ""  # without arguments; if set, the program is healthy only while it answers this on `socket`


class ChildSpec(msgspec.Struct, frozen=True):
    """The specification of a supervised process. `after` names the processes that must be ready before it starts."""

    name: str
    role: str
    node: str
    launch: ActorLaunchSpec | CommandLaunchSpec
    after: tuple[str, ...] = ()
    start_deadline_s: float = 30.0  # from fork to `serving`; after this the child is killed and restarted
    stop_deadline_s: float = 10.0  # from TERM to KILL
    network_namespace: str = ""  # a path, or empty for the supervisor's namespace
    init_record: str = ""  # the path of a `node_init.InitRecord`, if the process runs in that node's namespaces


class RestartPolicy(msgspec.Struct, frozen=True):
    """The thresholds for health checks, restarts and marking a child as failed.

    The first restart is immediate. Further restarts within the window use exponential backoff.
    """

    intensity: int = 10  # crashes tolerated per window; one more marks the child as failed
    window_s: float = 60.0
    first_backoff_s: float = 0.1  # before the second restart in a window
    max_backoff_s: float = 10.0
    failed_retry_s: float = 30.0  # retry interval for a failed child
    start_probe_s: float = 0.02  # health check interval during startup, which adds to startup latency
    health_period_s: float = 2.0  # health check interval while serving
    health_failures: int = 5  # consecutive failures before a serving child is killed, about 20 s
    # A child that used this much CPU time since its last response is considered hung, however busy the machine is. A
    # healthy child needs less than 1 s. A hung child with 15 % of a core reaches the limit within 20 s.
    enough_cpu_s: float = 3.0

    def backoff_s(self, crashes_in_window: int) -> float:
        """Return the delay before a restart, given the number of crashes within the policy's time window."""
        return backoff_delay_s(crashes_in_window - 1, self.first_backoff_s, self.max_backoff_s)  # none after the first


PROBE_TIMEOUT_S = 2.0  # for one health check


class SpecError(ValueError):
    """The specifications of the supervised processes have a duplicate name or an invalid dependency."""


def check_specs(specs: list[ChildSpec]) -> None:
    """Raise SpecError for a duplicate name, a missing dependency or a dependency cycle."""
    by_name = {spec.name: spec for spec in specs}
    if len(by_name) != len(specs):
        raise SpecError("two supervised processes have the same name")
    for spec in specs:
        for needed in spec.after:
            if needed not in by_name:
                raise SpecError(f"{spec.name} depends on {needed}, which is not a supervised process")
    started: set[str] = set()
    while len(started) < len(specs):
        ready = {name for name, spec in by_name.items() if name not in started and started.issuperset(spec.after)}
        if not ready:
            raise SpecError(f"dependency cycle among children: {', '.join(sorted(set(by_name) - started))}")
        started |= ready


def socket_path(endpoint: str) -> Path:
    """Return the path in an `ipc://` or `unix://` endpoint, or of a plain path."""
    return Path(endpoint.split("://", 1)[-1])
