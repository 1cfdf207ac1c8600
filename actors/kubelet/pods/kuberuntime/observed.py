"""An immutable snapshot of one Pod's sandboxes and containers, newest first, as observed by the PLEG."""

from collections.abc import Iterable, Sequence

from msgspec import Struct, field

from kubus.actors.kubelet.runtime.runtime import ContainerState, ContainerStatus, SandboxStatus


class PodRuntime(Struct, frozen=True):
    sandboxes: tuple[SandboxStatus, ...] = ()
    containers: tuple[ContainerStatus, ...] = ()
    _by_name: dict[str, list[ContainerStatus]] = field(default_factory=dict)

    def __post_init__(self) -> None:
        for status in self.containers:
            self._by_name.setdefault(status.container.name, []).append(status)

    @staticmethod
    def from_statuses(sandboxes: Iterable[SandboxStatus], containers: Iterable[ContainerStatus]) -> PodRuntime:
        by_age = sorted(sandboxes, key=lambda item: (item.sandbox.attempt, item.sandbox.created_ns))
        instances = sorted(containers, key=lambda item: (item.container.attempt, item.container.created_ns))
        return PodRuntime(tuple(reversed(by_age)), tuple(reversed(instances)))

    @property
    def sandbox(self) -> SandboxStatus | None:
        """The newest sandbox, whether or not it is ready."""
        return self.sandboxes[0] if self.sandboxes else None

    @property
    def ready_sandbox(self) -> SandboxStatus | None:
        return next((item for item in self.sandboxes if item.sandbox.ready), None)

    def ids(self) -> set[str]:
        return {item.sandbox.id for item in self.sandboxes} | {item.container.id for item in self.containers}

    def instances(self, name: str) -> Sequence[ContainerStatus]:
        return self._by_name.get(name, ())

    def newest_instance(self, name: str) -> ContainerStatus | None:
        return next(iter(self.instances(name)), None)

    def running_containers(self) -> list[ContainerStatus]:
        """Return the containers that have, or may have, a process."""
        return [item for item in self.containers if is_alive(item)]


def is_alive(status: ContainerStatus) -> bool:
    """Return whether a container may have a process. An UNKNOWN container counts as alive until it is stopped."""
    return status.container.state in (ContainerState.RUNNING, ContainerState.UNKNOWN)


def is_running(status: ContainerStatus | None) -> bool:
    return status is not None and status.container.state is ContainerState.RUNNING


def has_exited(status: ContainerStatus | None) -> bool:
    return status is not None and status.container.state is ContainerState.EXITED


def has_succeeded(status: ContainerStatus | None) -> bool:
    return status is not None and has_exited(status) and status.exit_code == 0
