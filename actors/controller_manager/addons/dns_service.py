"""Hands cluster DNS over to a DNS server whose Service has another name than kube-dns, as that of CoreDNS' chart has.

While such a Service exists, kube-dns has its selector and target ports. The cluster IP of kube-dns stays, so running
Pods follow. A selector that a user has given to kube-dns takes precedence.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, EmitEvent, Failure, Update
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.api.cluster_dns import (
    DNS_SERVICE_KEY,
    FOLLOWS_ANNOTATION,
    followed_service,
    is_builtin_dns,
    replaces_builtin_dns,
)
from kubus.api.meta import deep_copy, is_terminating
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Service

SERVICES = ResourceName["Service"]("services")
_BY_REPLACEMENT = "replaces the built-in DNS server"


class DnsServiceController(Controller):
    name = "cluster-dns"

    def register_watches(self) -> None:
        self.services = self.watch(SERVICES, _keys_affected_by_service)
        self.caches.index(self.services, _BY_REPLACEMENT, lambda found: ["true"] if replaces_builtin_dns(found) else [])

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        service = self.services.get(key)
        return [] if service is None else reconcile(service, self.services.by_index(_BY_REPLACEMENT, "true"))


def reconcile(service: Service, candidates: Iterable[Service]) -> list[Action]:
    """Return the update of kube-dns. Of several candidates, the oldest is used."""
    if not (is_builtin_dns(service) or followed_service(service)):
        return []
    live = (each for each in candidates if not is_terminating(each))
    source = min(live, key=lambda each: (each["metadata"]["creationTimestamp"], each["metadata"]["name"]), default=None)
    if source is None and not followed_service(service):
        return []
    wanted = deep_copy(service)
    annotations, spec = wanted["metadata"].setdefault("annotations", {}), wanted["spec"]
    targets = {}
    if source is None:
        del annotations[FOLLOWS_ANNOTATION]
        spec.pop("selector", None)
        event = EmitEvent(service, "Normal", "BuiltinDNSResumed", "The built-in DNS server answers queries again")
    else:
        annotations[FOLLOWS_ANNOTATION] = name = source["metadata"]["name"]
        spec["selector"] = source["spec"]["selector"]
        targets = {
            (port["port"], port.get("protocol")): port["targetPort"] for port in source["spec"].get("ports") or ()
        }
        event = EmitEvent(service, "Normal", "BuiltinDNSReplaced", f"The Pods of Service {name} now answer queries")
    for port in spec.get("ports") or ():
        port["targetPort"] = targets.get((port["port"], port.get("protocol")), port["port"])
    return [] if wanted == service else [Update(str(SERVICES), wanted, done=event)]


def _keys_affected_by_service(key: str, old: Service | None, new: Service | None) -> Iterable[str]:
    is_relevant = key == DNS_SERVICE_KEY or any(found and replaces_builtin_dns(found) for found in (old, new))
    return [DNS_SERVICE_KEY] if is_relevant else []
