"""A group of state actors, each a process of its own, in one directory."""

import asyncio
import contextlib
import functools

from kubus.actors.state import messages as m
from kubus.bus import BlockingClient, BusError, Client
from kubus.cluster.control_plane.members import remove_member
from tests.actors.state.state_process import StateProcess
from tests.support import polling

WAIT_S = 20.0


eventually = functools.partial(polling.eventually, limit_s=WAIT_S, interval_s=0.01, retry_on=(BusError,))


class StateGroup:
    """A group of state actors.

    With `is_patient`, the leader keeps its leadership even on a busy machine. Such members do not flush their writes
    to the device, so a benchmark must not use them.
    """

    def __init__(self, path, size=3, *, is_patient=False, **state):
        self.path = path
        self.options = state | {"is_patient": is_patient}
        self.names = [f"state@m{number}" for number in range(1, size + 1)]
        self.members = {name: StateProcess(path, name=name, names=self.names, **self.options) for name in self.names}

    @property
    def endpoints(self):
        return {name: member.endpoint for name, member in self.members.items()}

    def start(self):
        for member in self.members.values():
            member.launch()
        eventually(lambda: self.leader())
        return self

    def start_another(self, name):
        """Start a member that has not been added to the group yet."""
        names = [*self.names, name]
        options = self.options | {"initial_members": self.names}
        self.members[name] = StateProcess(self.path, name=name, names=names, **options).start()
        return self.members[name]

    def status(self, name, timeout_s=1.0):
        return self.members[name].send_request(m.StatusRequest(), timeout_s=timeout_s)

    def leader(self, besides=""):
        """Return the member that leads, as one of the others sees it too; None while there is none."""
        seen = {}
        for name in self.members:
            if name == besides:
                continue
            with contextlib.suppress(BusError):
                status = self.status(name, timeout_s=0.3)
                seen[name] = status.leader
        for name, leader in seen.items():
            if leader == name and list(seen.values()).count(name) > len(self.members) // 2 - (besides != ""):
                return self.members[name]
        return None

    def wait_for_leader(self, besides=""):
        return eventually(lambda: self.leader(besides))

    def send_to_leader(self, request, timeout_s=10.0):
        """Send an idempotent request to the current leader, and retry until it responds."""

        def attempt():
            leader = self.leader()
            with BlockingClient("cli@test") as client:
                return leader and client.request(leader.endpoint, request, timeout_s=timeout_s)

        return eventually(attempt)

    def remove(self, name):
        """Remove a member as `kubus member remove` does. The request is not idempotent."""

        async def remove():
            with contextlib.closing(Client("cli@test")) as client:
                return await remove_member(client, self.endpoints, name, within_s=WAIT_S)

        return asyncio.run(remove())

    def agree(self):
        """Whether all members have applied the same."""
        statuses = [self.status(name) for name in self.members]
        return len({(each.applied_index, each.revision) for each in statuses}) == 1

    def stop(self):
        for member in self.members.values():
            with contextlib.suppress(ProcessLookupError, AttributeError):
                member.resume()
            member.kill() if member.process is not None else None
