"""Reports the APIs that a suite requests and the API server does not serve. Informers retry those forever."""

from kubus.actors.apiserver.request.nonresource import extension_server_for
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.server import Server
from kubus.api.errors import ApiError
from kubus.envtest import report

MAX_REPORTED_APIS = 100  # by one control plane; a suite may generate names
MAX_NAME_CHARS = 200


class UnservedApis:
    def __init__(self, server: Server) -> None:
        self._server = server
        self._unserved: dict[str, tuple[str, str, str, str]] = {}
        self._reported = 0

    def observe(self, info: RequestInfo, status: int) -> None:
        """Note a response. A suite that waits for its CRDs requests them before they are served, which is no error."""
        if status != 404 and not self._unserved:
            return
        for name, api in list(self._unserved.items()):
            if self._is_served(*api):
                del self._unserved[name]
                report.append(report.SERVED_LATER, name)
        if status == 404 and self._reported < MAX_REPORTED_APIS and (requested := _requested_api(info)):
            name = _describe(*requested)
            if name not in self._unserved and not self._is_served(*requested):
                self._unserved[name] = requested
                self._reported += 1
                report.append(report.UNSERVED, name)

    def _is_served(self, group: str, version: str, plural: str, subresource: str) -> bool:
        registry = self._server.registry
        try:
            if group and extension_server_for(self._server, f"/apis/{group}/{version}") is not None:
                return True
        except ApiError:  # the client gets 503, with the reason
            return True
        if not plural:
            return bool(registry.resources_in_group_version(group, version))
        resource = registry.lookup(group, version, plural)
        return resource is not None and (not subresource or subresource in resource.subresources)


def _requested_api(info: RequestInfo) -> tuple[str, str, str, str] | None:
    """Return the group, version, resource and subresource of a request. Discovery has only the first two."""
    if info.is_resource:
        return info.group, info.version, info.resource, info.subresource
    match info.path.strip("/").split("/"):
        case ["apis", group, version]:
            return group, version, "", ""
    return None


def _describe(group: str, version: str, plural: str, subresource: str) -> str:
    name = f"{group}/{version}" if group else version
    if plural:
        name = f"{plural}/{subresource} in {name}" if subresource else f"{plural} in {name}"
    return "".join(filter(str.isprintable, name[:MAX_NAME_CHARS]))
