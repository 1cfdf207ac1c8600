"""The dashboard's actions: control an actor, partition a node, describe an object or an actor, and read a trace."""

import asyncio
import re
import signal
from pathlib import Path
from typing import Any

from kubus.bus import BusError, Client, ipc_endpoint
from kubus.cluster.client.machine import QUICK_STATUS
from kubus.dashboard.collect import DashboardCollector
from kubus.dashboard.details import DetailReader
from kubus.dashboard.partitions import NetworkPartitions, NodeNotPartitionableError
from kubus.dashboard.traces import read_traces_view
from kubus.runtime.supervisor import messages
from kubus.runtime.system.command import CommandError

RESOURCE_NAME = re.compile(r"[a-z0-9][a-z0-9.-]*")
OBJECT_KEY = re.compile(r"([^/]+/)?[^/]+")
SIGNALS = {"kill": signal.SIGKILL, "hang": signal.SIGSTOP, "continue": signal.SIGCONT}
ACTOR_ACTION_MESSAGES = {
    "kill": "was killed",
    "hang": "was paused",
    "continue": "was resumed",
    "restart": "is restarting",
}
PARTITION_ACTION_MESSAGES = {"cut": "is disconnected", "join": "is reconnected"}
TRACE_ACTIONS = {"trace": None, "start-tracing": True, "stop-tracing": False}  # whether each turns tracing on or off


class ActionHandler:
    def __init__(
        self,
        client: Client,
        run_dir: Path,
        data_dir: Path,
        collector: DashboardCollector,
        partitions: NetworkPartitions,
        details: DetailReader,
    ) -> None:
        self._client = client
        self._supervisor = ipc_endpoint(run_dir, messages.SUPERVISOR_NAME, "control")
        self._collector = collector
        self._partitions = partitions
        self._details = details
        self._data_dir = data_dir

    async def perform_action(self, request: dict[str, Any]) -> dict[str, Any]:
        """Perform the action that a browser requests as `{"do": ACTION, "of": NAME}`, and return the response."""
        what, name = request.get("do"), request.get("of")
        if not isinstance(what, str):
            return {"fault": f"unknown action {what!r}"}
        if not isinstance(name, str):
            return {"fault": "the request does not specify an actor, node or Pod"}
        if what == "describe":
            resource = request.get("resource")
            return await self._describe(resource, name) | {"resource": resource, "of": name}
        if what in TRACE_ACTIONS:
            namespace = str(request.get("namespace", "default"))
            view = await asyncio.to_thread(read_traces_view, self._data_dir, name, namespace, TRACE_ACTIONS[what])
            return view | {"number": request.get("number")}
        if what == "changes":
            return {"changes": await self._details.recent_changes()}
        if what == "way":
            return {"way": self._collector.pod_lifecycle(name), "of": name}
        try:
            if what in PARTITION_ACTION_MESSAGES:
                await (self._partitions.partition(name) if what == "cut" else self._partitions.reconnect(name))
                return {"said": f"{name} {PARTITION_ACTION_MESSAGES[what]}"}
            if what not in ACTOR_ACTION_MESSAGES:
                return {"fault": f"unknown action {what!r}"}
            if what == "continue" and await self._runs(name):
                return {"fault": f"{name} is not paused"}
            await self._client.request(self._supervisor, _supervisor_request(what, name))
        except BusError as error:
            return {"fault": error.message}
        except (NodeNotPartitionableError, CommandError) as error:
            return {"fault": str(error)}
        return {"said": f"{name} {ACTOR_ACTION_MESSAGES[what]}"}

    async def _runs(self, name: str) -> bool:
        status: messages.Status = await self._client.request(self._supervisor, QUICK_STATUS)
        return any(each.name == name and each.pid and not each.is_paused for each in status.actors)

    async def _describe(self, resource: object, key: str) -> dict[str, Any]:
        if resource == "actor":
            if not self._collector.has_actor(key):
                return {"fault": f"no actor on this machine is named {key!r}"}
            return {"details": await self._details.describe_actor(key)}
        if not isinstance(resource, str) or not RESOURCE_NAME.fullmatch(resource):
            return {"fault": "the request does not specify a resource, such as pods or deployments.apps"}
        if not OBJECT_KEY.fullmatch(key) or not key.isprintable():
            return {"fault": f"{key!r} is not the name of an object"}
        details = await self._details.describe(resource, key)
        if resource == "pods":
            details["lifecycle"] = {"items": self._collector.pod_lifecycle(key)}
        return {"details": details}


def _supervisor_request(what: str, name: str) -> messages.KillRequest | messages.RestartRequest:
    return messages.RestartRequest(name) if what == "restart" else messages.KillRequest(name, SIGNALS[what])
