"""The Ingress controller, which publishes a routing table for the proxies and updates the status of Ingresses.

The controller serves the class `kubus`, the config's `ingress_classes`, and every IngressClass that names it as the
controller. It also serves Ingresses without a class if one of its classes is the default, or if no other controller
has an IngressClass. When the last such Ingress is deleted, the controller deletes its Service, which frees ports 80
and 443 and stops HAProxy.
"""

import datetime
from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import (
    ERROR_PLACEHOLDER,
    Action,
    Batch,
    Create,
    Delete,
    EmitEvent,
    Failure,
    RequeueAfter,
    Update,
    conditional_patch,
)
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.ingress import certificates
from kubus.actors.controller_manager.ingress.routing import (
    MergedIngresses,
    ObjectLookups,
    merge_ingresses,
    referenced_secrets,
)
from kubus.api.cluster_dns import OWNER, OWNER_LABEL
from kubus.api.errors import none_if_not_found
from kubus.api.load_balancer import is_waiting_for_port
from kubus.api.meta import is_terminating, key_of
from kubus.api.names import unambiguous_address
from kubus.api.objects import ingress as contract
from kubus.api.objects.services import service_key_of_slice
from kubus.runtime.informer import Informer
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Secret, Service, ServiceSpec
    from kubus.api_types.discovery_v1 import EndpointSlice
    from kubus.api_types.meta_v1 import ObjectMeta
    from kubus.api_types.networking_v1 import Ingress, IngressClass, IngressClassSpec

INGRESSES, INGRESS_CLASSES = contract.RESOURCE, "ingressclasses.networking.k8s.io"
SECRETS = ResourceName["Secret"]("secrets")
ENDPOINT_SLICES = ResourceName["EndpointSlice"]("endpointslices.discovery.k8s.io")
CONTROLLER_NAME = "kubus.io/ingress"
DEFAULT_CLASS_ANNOTATION = "ingressclass.kubernetes.io/is-default-class"
CA_SECRET_NAME = "kubus-ingress-ca"
CA_SECRET_KEY = f"{contract.NAMESPACE}/{CA_SECRET_NAME}"
TLS_SECRET_TYPE = "kubernetes.io/tls"
RESYNC_PERIOD_S = 1800.0  # renews the default certificate, and repeats warnings before their Events expire
_BY_SERVICE = "ingress backend"


class IngressController(Controller):
    """Reconciles all Ingresses under one key, because they share one routing table."""

    name = "ingress"
    workers = 1
    throttles_slow_keys = True

    def register_watches(self) -> None:
        self._referenced = {contract.KEY, CA_SECRET_KEY}  # keys of the Services and Secrets that the last merge read
        self._headless: set[str] = set()  # keys of the Services whose EndpointSlices the last merge read
        self._reported: set[tuple[str, str]] = set()  # Ingress UID and warning
        self._reported_at_s = self.clock.monotonic()
        self._served: set[str] = set()  # UIDs of the Ingresses that the last reconcile served
        self.ingresses = self.watch(ResourceName["Ingress"](INGRESSES), lambda key, old, new: [contract.KEY])
        self.classes = self.watch(ResourceName["IngressClass"](INGRESS_CLASSES), lambda key, old, new: [contract.KEY])
        self.services = self.watch(ResourceName["Service"]("services"), self._keys_affected_by_service_or_secret)
        self.secrets = self.watch(
            SECRETS, self._keys_affected_by_service_or_secret, field_selector=f"type={TLS_SECRET_TYPE}"
        )
        # Secrets of other types can be many and large, so only those that an Ingress names are read and kept.
        self._secret_metadata: Informer[Secret] = self.cache(SECRETS, metadata_only=True)
        self._secret_metadata.on_change(self._on_secret_metadata_changed)
        self._other_secrets: dict[str, Secret] = {}
        self.slices = self.watch(ENDPOINT_SLICES, self._keys_affected_by_slice)
        self.caches.index(self.slices, _BY_SERVICE, lambda found: [service_key_of_slice(found)])

    def _keys_affected_by_service_or_secret(
        self, key: str, old: Service | Secret | None, new: Service | Secret | None
    ) -> Iterable[str]:
        return [contract.KEY] if key in self._referenced else []

    def _on_secret_metadata_changed(self, key: str, old: Secret | None, new: Secret | None) -> None:
        if key in self._referenced:
            self.triggers.enqueue([contract.KEY], None)

    async def _read_other_secrets(self, served: list[Ingress]) -> None:
        """Read the referenced Secrets that do not have the TLS type, if they are new or have changed."""
        keys = {key for ingress in served for key in referenced_secrets(ingress)}
        self._referenced |= keys  # before the first read, so that a change during a read causes another reconcile
        secrets = {}
        for key in sorted(keys):
            if self.secrets.get(key) or not (listed := self._secret_metadata.get(key)):
                continue
            metadata, secret = listed["metadata"], self._other_secrets.get(key)
            if secret is None or secret["metadata"]["resourceVersion"] != metadata["resourceVersion"]:
                secret = await none_if_not_found(self.context.api.get(SECRETS, metadata["name"], metadata["namespace"]))
            if secret is not None:
                secrets[key] = secret
        self._other_secrets = secrets

    def _keys_affected_by_slice(self, key: str, old: EndpointSlice | None, new: EndpointSlice | None) -> Iterable[str]:
        return [contract.KEY for found in (old, new) if found and service_key_of_slice(found) in self._headless]

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        served = served_ingresses(self.ingresses.list(), self.classes.list(), self.context.config.ingress_classes or ())
        if self.context.config.ingress_controller is False:
            served = []
        await self._read_other_secrets(served)
        service, secret = self.services.get(contract.KEY), self.secrets.get(contract.KEY)
        released = self._clear_status_of_unserved_ingresses(served, service)
        if served:
            return [*released, *self._actions_for_ingresses(served, service, secret), RequeueAfter(RESYNC_PERIOD_S)]
        deletions = [
            Delete.of(resource, obj)
            for resource, obj in (("secrets", secret), ("services", service))
            if obj is not None and not is_terminating(obj)
        ]
        warnings = self._new_warnings(MergedIngresses())
        return [*released, *warnings, *deletions, *([RequeueAfter(RESYNC_PERIOD_S)] if self._reported else [])]

    def _clear_status_of_unserved_ingresses(self, served: list[Ingress], service: Service | None) -> list[Action]:
        """Return actions that clear the status of the Ingresses that are no longer served, and record an Event."""
        before, self._served = self._served, {ingress["metadata"]["uid"] for ingress in served}
        uids = before - self._served
        released = [ingress for ingress in self.ingresses.list() if ingress["metadata"]["uid"] in uids]
        message = f"the built-in controller no longer serves this Ingress; it serves the class {contract.CLASS_NAME}"
        with_own_addresses = [ingress for ingress in released if _status_ips(ingress) == _status_ips(service)]
        events = [EmitEvent(ingress, "Normal", "Released", message) for ingress in released]
        return [*events, *_status_updates(with_own_addresses, None)]

    def _actions_for_ingresses(
        self, served: list[Ingress], service: Service | None, secret: Secret | None
    ) -> list[Action]:
        failed = EmitEvent(served[0], "Warning", "SyncFailed", f"could not set up Ingress: {ERROR_PLACEHOLDER}")
        now = datetime.datetime.fromtimestamp(self.clock.wall(), datetime.UTC)
        ca = self.secrets.get(CA_SECRET_KEY)
        if ca is None:
            return [Create("secrets", _tls_secret(CA_SECRET_NAME, certificates.create_ca(now)), failed=failed)]
        merged = self._merge_ingress_routes(served)
        try:
            actions = _publish_routing_table(merged, secret, ca, now, failed)
            if renewed := certificates.renew_ca_if_due(ca, now):
                actions.append(Update("secrets", renewed, failed=failed))
        except certificates.InvalidCertificateError as error:
            message = f"Secret {CA_SECRET_KEY} is invalid: {error}; delete it, and Kubus creates a new CA"
            return [EmitEvent(served[0], "Warning", "SyncFailed", message)]
        if service is None:
            actions.append(Create("services", _load_balancer_service(), failed=failed))
        if self.classes.get(contract.CLASS_NAME) is None:
            actions.append(Create(INGRESS_CLASSES, _ingress_class(), failed=failed))
        actions += _status_updates(served, service)
        return [*self._new_warnings(merged), *actions]

    def _merge_ingress_routes(self, served: list[Ingress]) -> MergedIngresses:
        """Merge the Ingresses into one routing table, and remember which Services and Secrets they reference."""
        self._referenced, self._headless = {contract.KEY, CA_SECRET_KEY}, set()

        def find_service(key: str) -> Service | None:
            self._referenced.add(key)
            return self.services.get(key)

        def find_slices(key: str) -> list[EndpointSlice]:
            self._headless.add(key)
            return self.slices.by_index(_BY_SERVICE, key)

        def find_secret(key: str) -> Secret | None:
            self._referenced.add(key)
            return self.secrets.get(key) or self._other_secrets.get(key)

        return merge_ingresses(served, ObjectLookups(find_service, find_slices, find_secret))

    def _new_warnings(self, merged: MergedIngresses) -> list[Action]:
        if self.clock.monotonic() - self._reported_at_s >= RESYNC_PERIOD_S:
            self._reported, self._reported_at_s = set(), self.clock.monotonic()
        current = {
            (ingress["metadata"]["uid"], warning): EmitEvent(ingress, "Warning", reason, warning)
            for ingress in self.ingresses.list()
            for reason, warning in self._warnings_of(ingress, merged)
        }
        reported, self._reported = self._reported, set(current)
        return [event for identity, event in current.items() if identity not in reported]

    def _warnings_of(self, ingress: Ingress, merged: MergedIngresses) -> list[tuple[str, str]]:
        """Return the reason and message of each warning for an Ingress."""
        if key_of(ingress) in merged.warnings:
            warnings = [("NotFullyServed", warning) for warning in merged.warnings[key_of(ingress)]]
            return warnings + _port_conflict_warnings(self.services.get(contract.KEY))
        name = contract.class_of(ingress)
        if not name or self.classes.get(name) or self.context.config.ingress_controller is False:
            return []
        message = (
            f"no IngressClass is named {name}; for the built-in controller to serve this Ingress, "
            f"create that class with the controller {CONTROLLER_NAME}, "
            f"add {name} to ingress_classes in the cluster config, or use the class {contract.CLASS_NAME}"
        )
        return [("UnknownIngressClass", message)]


def _port_conflict_warnings(service: Service | None) -> list[tuple[str, str]]:
    if service is None or not is_waiting_for_port(service):
        return []
    message = (
        "another LoadBalancer Service or cluster has port 80 or 443 of the nodes, so this Ingress is served at "
        f"{', '.join(_status_ips(service))}; `kubus status` prints its ports on localhost"
    )
    return [("PortInUse", message)]


def _status_ips(obj: Ingress | Service | None) -> list[str]:
    status = obj.get("status") if obj else None
    load_balancer = status.get("loadBalancer") if status else None
    points = load_balancer.get("ingress") if load_balancer else None
    return [unambiguous_address(point["ip"]) for point in points or () if point.get("ip")]


def _status_updates(served: list[Ingress], service: Service | None) -> list[Action]:
    """Return the patches that copy the load balancer addresses of the Ingress Service into each Ingress's status."""
    addresses = [{"ip": address} for address in _status_ips(service)]
    status = {"status": {"loadBalancer": {"ingress": addresses or None}}}
    patches = [
        conditional_patch(INGRESSES, each, status, "status")
        for each in served
        if (((each.get("status") or {}).get("loadBalancer") or {}).get("ingress") or []) != addresses
    ]
    return [Batch(tuple(patches), tolerant=True)] if patches else []


def served_ingresses(
    ingresses: Iterable[Ingress], classes: Iterable[IngressClass], more_names: Iterable[str] = ()
) -> list[Ingress]:
    """Return the Ingresses that the built-in controller serves."""
    by_name = {each["metadata"]["name"]: each for each in classes}
    own = {name for name, each in by_name.items() if each["spec"].get("controller") == CONTROLLER_NAME}
    foreign = by_name.keys() - own
    names = own | ({contract.CLASS_NAME, *more_names} - foreign)
    annotations = (by_name[name]["metadata"].get("annotations") or {} for name in own)
    if not foreign or any(each.get(DEFAULT_CLASS_ANNOTATION) == "true" for each in annotations):
        names.add("")
    return [ingress for ingress in ingresses if contract.class_of(ingress) in names]


def _publish_routing_table(
    merged: MergedIngresses, secret: Secret | None, ca: Secret, now: datetime.datetime, failed: EmitEvent
) -> list[Action]:
    published = contract.decode_routing_table(secret)
    hosts = {route.host for route in merged.routes}
    pem = certificates.ensure_default_certificate(published.default_pem if published else "", ca, hosts, now)
    table = merged.table(pem)
    if table == published:
        return []
    # The TLS type requires these two keys. Existing clusters store the Secret with that type, which is immutable.
    data = {"tls.crt": "", "tls.key": "", **contract.encode_routing_table(table)}
    if secret is None:
        return [Create("secrets", _tls_secret(contract.NAME, data), failed=failed)]
    return [Update("secrets", {**secret, "data": data}, failed=failed)]


def _managed_object_metadata(name: str) -> ObjectMeta:
    return {"name": name, "namespace": contract.NAMESPACE, "labels": {OWNER_LABEL: OWNER}}


def _tls_secret(name: str, data: dict[str, str]) -> Secret:
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": _managed_object_metadata(name),
        "type": TLS_SECRET_TYPE,
        "data": data,
    }


def _load_balancer_service() -> Service:
    spec: ServiceSpec = {
        "type": "LoadBalancer",
        "allocateLoadBalancerNodePorts": False,
        "ports": [{"name": name, "port": port} for name, port in contract.PORTS.items()],
    }
    return {"apiVersion": "v1", "kind": "Service", "metadata": _managed_object_metadata(contract.NAME), "spec": spec}


def _ingress_class() -> IngressClass:
    metadata: ObjectMeta = {"name": contract.CLASS_NAME, "labels": {OWNER_LABEL: OWNER}}
    spec: IngressClassSpec = {"controller": CONTROLLER_NAME}
    return {"apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "metadata": metadata, "spec": spec}
