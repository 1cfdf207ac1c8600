"""The dashboard's actions: kill, pause, resume or restart an actor, partition a node, and get a Pod's lifecycle."""

import signal
from pathlib import Path
from typing import Any

from kubus.bus import BusError, Client, ipc_endpoint
from kubus.dashboard.collect import Collector
from kubus.dashboard.cuts import Cuts, NodeNotPartitionableError
from kubus.runtime.supervisor import messages
from kubus.runtime.system.command import CommandError

SIGNALS = {"kill": signal.SIGKILL, "hang": signal.SIGSTOP, "continue": signal.SIGCONT}
DONE = {"kill": "was killed", "hang": "hangs", "continue": "goes on", "restart": "is started anew"}
PLUGGED = {"cut": "is cut off", "join": "is joined again"}


class Buttons:
    def __init__(self, client: Client, run_dir: Path, collector: Collector, cuts: Cuts) -> None:
        self._client = client
        self._supervisor = ipc_endpoint(run_dir, messages.SUPERVISOR_NAME, "control")
        self._collector = collector
        self._cuts = cuts

    async def do(self, asked: dict[str, Any]) -> dict[str, Any]:
        """Perform the action `{"do": ACTION, "of": NAME}`, and return the response for the browser."""
        what, name = asked.get("do"), asked.get("of")
        if not isinstance(name, str):
            return {"fault": "the request names no target"}
        if what == "way":
            return {"way": self._collector.way_of(name), "of": name}
        try:
            if what in PLUGGED:
                await (self._cuts.cut(name) if what == "cut" else self._cuts.join(name))
                return {"said": f"{name} {PLUGGED[what]}"}
            if what not in DONE:
                return {"fault": f"there is no {what!r}"}
            await self._client.request(self._supervisor, _request(what, name))
        except BusError as error:
            return {"fault": error.message}
        except (NodeNotPartitionableError, CommandError) as error:
            return {"fault": str(error)}
        return {"said": f"{name} {DONE[what]}"}


def _request(what: str, name: str) -> messages.KillRequest | messages.RestartRequest:
    return messages.RestartRequest(name) if what == "restart" else messages.KillRequest(name, SIGNALS[what])
