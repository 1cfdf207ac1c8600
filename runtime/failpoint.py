"""Failpoints: named points in the code where a test can inject a crash or an error through the control socket.

When no failpoint is armed, passing one costs only a lookup in an empty dict.
"""

from dataclasses import dataclass

from kubus.runtime import environment

FAILPOINT_ACTIONS = ("crash", "error", "off")


class FailpointError(Exception):
    """An injected error, raised when execution reaches a failpoint whose action is `error`."""


@dataclass(slots=True)
class _ArmedFailpoint:
    action: str
    skip: int
    is_kept: bool = False


class _ArmedFailpoints(dict[str, _ArmedFailpoint]):
    """The armed failpoints of a process, by name."""


def check_action(action: str) -> None:
    if action not in FAILPOINT_ACTIONS:
        raise ValueError(f"unknown failpoint action {action!r}; expected one of {', '.join(FAILPOINT_ACTIONS)}")


def arm(name: str, action: str, skip: int = 0) -> None:
    """Enable a fault injection point, or disable it with the action `off`. Raises ValueError for an unknown action."""
    check_action(action)
    armed = environment.current().local(_ArmedFailpoints)
    if action == "off":
        armed.pop(name, None)
    else:
        armed[name] = _ArmedFailpoint(action, skip)


def keep_armed() -> None:
    """Exempt the armed failpoints from `disarm_all`."""
    for point in environment.current().local(_ArmedFailpoints).values():
        point.is_kept = True


def disarm_all() -> bool:
    """Return whether any failpoint was disarmed."""
    armed = environment.current().local(_ArmedFailpoints)
    for name in (names := [name for name, point in armed.items() if not point.is_kept]):
        del armed[name]
    return bool(names)


def trigger_if_armed(name: str) -> None:
    armed = environment.current().local(_ArmedFailpoints)
    point = armed.get(name)
    if point is None:
        return
    if point.skip > 0:
        point.skip -= 1
        return
    if point.action == "crash":
        environment.current().crash()
    del armed[name]
    raise FailpointError(name)
