"""Looks up the Services and Ingresses that the clients of a workload call."""

from collections.abc import Awaitable, Callable, Sequence

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.objects import ingress
from kubus.chaos.recording.observer import NotSteady
from kubus.chaos.workload.definition import PODS_ROUTE, Member


class RouteMembers:
    """Lists one member for each Service or Ingress, which keeps its address, and the Pods if they are a route too."""

    def __init__(
        self,
        api: ApiClient,
        namespace: str,
        routes: Sequence[str],
        list_pods: Callable[[], Awaitable[list[Member]]],
    ) -> None:
        self._api, self._namespace, self._routes, self._list_pods = api, namespace, routes, list_pods
        self._members: list[Member] | None = None

    async def __call__(self) -> list[Member]:
        """The first call raises NotSteady or BusError."""
        if self._members is None:
            self._members = [await self._look_up(route) for route in self._routes if route != PODS_ROUTE]
        pods = await self._list_pods()  # this also records their restarts
        return self._members + (pods if PODS_ROUTE in self._routes else [])

    async def _look_up(self, route: str) -> Member:
        kind, _, name = route.partition("/")
        try:
            if kind == "service":
                return Member(route, await self._host_of_service(self._namespace, name), self._namespace)
            rules = (await self._api.get(ingress.RESOURCE, name, self._namespace))["spec"].get("rules")
            address = await self._host_of_service(ingress.NAMESPACE, ingress.NAME)
        except ApiError as error:
            raise NotSteady(
                f"cannot use the route {route} in the namespace {self._namespace}: {error.message}"
            ) from None
        if host := rules and rules[0].get("host"):
            return Member(route, host.replace("*", "chaos"), self._namespace, address=address)
        return Member(route, address, self._namespace)

    async def _host_of_service(self, namespace: str, name: str) -> str:
        address = (await self._api.get("services", name, namespace))["spec"].get("clusterIP")
        return str(address) if address and address != "None" else f"{name}.{namespace}.svc"
