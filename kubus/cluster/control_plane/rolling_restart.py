"""Rolling restarts. Each actor restarts only after the previous one serves again and the datastore is healthy.

Within a node, API clients restart first, then the API server, then the state actor. A graceful stop releases the leader
Lease, moves an API server's clients elsewhere, and transfers Raft leadership. With several control-plane nodes, no
request fails.
"""

import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from kubus.actors.state.messages import MembersReply
from kubus.cluster.client.actor_problems import check_actors_are_starting
from kubus.runtime.supervisor.messages import ChildStatus

RESTART_ORDER = ("scheduler", "controller-manager", "proxy", "dns", "kubelet", "balancer", "apiserver", "state")
SERVING = "serving"
RESTART_TIMEOUT_S = 120.0  # time allowed for one actor to return; a state actor may replay a long log
POLL_INTERVAL_S = 0.05
MAX_LAG_ENTRIES = 1_000  # a member that lags by fewer entries catches up before it is needed


class RestartTimeoutError(Exception):
    """An actor or the datastore did not recover in time. No further actors were restarted."""


def actors_in_restart_order(rows: Sequence[ChildStatus], wanted: Sequence[str]) -> list[str]:
    """Expand actor and node names into actors in restart order. Raises KeyError for an unknown name."""
    names = {row.name for row in rows}
    found: list[str] = []
    for each in wanted:
        if each in names:
            found.append(each)
            continue
        of_node = [row for row in rows if row.node == each and row.role in RESTART_ORDER]
        if not of_node:
            raise KeyError(each)
        found += [row.name for row in sorted(of_node, key=lambda row: RESTART_ORDER.index(row.role))]
    return list(dict.fromkeys(found))


class RollingRestart:
    """A rolling restart. `members` lists the datastore's members, and is None unless there are several."""

    def __init__(
        self,
        data_dir: Path,
        request_restart: Callable[[str], None],
        get_statuses: Callable[[], Sequence[ChildStatus]],
        members: Callable[[], MembersReply] | None,
        report: Callable[[str], None],
    ):
        self._data_dir = data_dir
        self._request_restart = request_restart
        self._get_statuses = get_statuses
        self._members = members
        self._report = report

    def restart(self, names: Sequence[str]) -> None:
        """Restart the named actors one at a time. Raises ActorFailedError or RestartTimeoutError."""
        for name in names:
            self._restart_actor(name)

    def _restart_actor(self, name: str) -> None:
        is_member = name.startswith("state@")
        if is_member:
            lagging = f"cannot restart {name} safely: other members still lag"
            self._wait_until(lambda: "" if self._other_members_caught_up(name) else lagging)
        begun, before = time.monotonic(), self._statuses_by_name()[name]
        self._request_restart(name)
        self._wait_until(lambda: self._why_not_serving(name, before))
        if is_member:
            self._wait_until(lambda: "" if self._other_members_caught_up("") else f"{name} has not caught up")
        self._report(f"{name} is serving again after {time.monotonic() - begun:.1f} s")

    def _statuses_by_name(self) -> Mapping[str, ChildStatus]:
        return {row.name: row for row in self._get_statuses()}

    def _why_not_serving(self, name: str, before: ChildStatus) -> str:
        row = self._statuses_by_name()[name]
        check_actors_are_starting(self._data_dir, [row], before.restarts + 1)  # the requested restart counts too
        if row.health == SERVING and row.pid not in (0, before.pid):
            return ""
        cause = row.last_failure if row.last_failure != row.reason else ""
        return f"{name} is still not serving ({row.reason or row.health}{cause and f'; last failure: {cause}'})"

    def _other_members_caught_up(self, name: str) -> bool:
        """Return whether all datastore members except `name` are active and have caught up with the leader."""
        if self._members is None:
            return True
        others = [each for each in self._members().members if each.name != name]
        return all(each.is_active and each.behind < MAX_LAG_ENTRIES for each in others)

    def _wait_until(self, find_obstacle: Callable[[], str]) -> None:
        """Wait until `find_obstacle` returns ""."""
        deadline = time.monotonic() + RESTART_TIMEOUT_S
        while problem := find_obstacle():
            if time.monotonic() > deadline:
                raise RestartTimeoutError(
                    f"{problem} after {RESTART_TIMEOUT_S:.0f} s; no further actors were restarted"
                )
            time.sleep(POLL_INTERVAL_S)
