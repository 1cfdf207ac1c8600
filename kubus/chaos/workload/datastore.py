"""The workload for Kubus' own datastore. Its members are the API servers, and its registers are ConfigMaps."""

from kubus.api.client import ApiClient, path_of
from kubus.api.errors import ApiError
from kubus.api.meta import Object
from kubus.bus import Client
from kubus.chaos.workload.definition import Member, Workload
from kubus.cluster.client.connection import default_sender_name

NAMESPACE = "kubus-chaos"  # of all test objects; the background workload creates and deletes it
DATASTORE_NAME = "datastore"


async def _connect(member: Member) -> _Connection:
    return _Connection(member.host)


class _Connection:
    def __init__(self, endpoint: str) -> None:
        self._client = Client(default_sender_name())
        self._api = ApiClient(self._client, [endpoint])

    async def write(self, key: str, value: int) -> None:
        path, body = path_of("configmaps", NAMESPACE, key), config_map_manifest(key) | {"data": {"value": str(value)}}
        await self._api.call(
            "PATCH", path, "fieldManager=chaos", body=body, content_type="application/apply-patch+yaml"
        )

    async def read(self, key: str) -> str | None:
        try:
            return str((await self._api.get("configmaps", key, NAMESPACE))["data"]["value"])
        except ApiError as error:
            if error.code != 404:
                raise
            return None

    async def close(self) -> None:
        self._client.close()


DATASTORE = Workload(_Connection.write, _Connection.read, connect=_connect, model="register", rate=10)


def resolve_workload(workload: Workload | str | None) -> Workload | None:
    if workload is None or isinstance(workload, Workload):
        return workload
    if workload != DATASTORE_NAME:
        raise ValueError(f"the workload must be a kubus.Workload or {DATASTORE_NAME!r}, not {workload!r}")
    return DATASTORE


def config_map_manifest(name: str) -> Object:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
