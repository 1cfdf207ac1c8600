"""Assigns cluster IPs and node ports to a Service, preserves them across updates, and releases unused ones.

A Service has one address for each of its `ipFamilies`, in the same order.
"""

import ipaddress
from typing import Any

from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.storage.allocation import networks
from kubus.actors.apiserver.storage.allocation.ip_addresses import IP_ADDRESSES_PREFIX as CLUSTER_IPS
from kubus.actors.apiserver.storage.allocation.ip_addresses import ip_address_key, ip_family, stored_ip_address
from kubus.actors.apiserver.storage.allocation.ranges import NODE_PORTS_PREFIX, node_port_range
from kubus.actors.apiserver.storage.extra_writes import Allocation
from kubus.actors.apiserver.storage.stored import encode_stored
from kubus.api import errors
from kubus.api.errors import Cause
from kubus.api.meta import Object, now_rfc3339

HEADLESS = "None"
EXTERNAL_NAME = "ExternalName"
_TYPES_WITH_NODE_PORTS = frozenset({"NodePort", "LoadBalancer"})


def service_allocation_keys(service: Object) -> list[bytes]:
    """Return the allocation keys that a stored Service holds."""
    spec = service.get("spec") or {}
    ips = [ip for ip in spec.get("clusterIPs") or [spec.get("clusterIP", "")] if ip and ip != HEADLESS]
    ports = sorted(map(str, service_node_ports(service)))
    return [ip_address_key(ip) for ip in ips if _is_ip_address(ip)] + [NODE_PORTS_PREFIX + p.encode() for p in ports]


def service_node_ports(service: Object) -> tuple[int, ...]:
    """Return a Service's node ports, sorted and without duplicates."""
    spec = service.get("spec") or {}
    found = _node_ports_in_port_list(spec)
    if spec.get("healthCheckNodePort"):
        found.add(spec["healthCheckNodePort"])
    return tuple(sorted(found))


def _node_ports_in_port_list(spec: Object) -> set[int]:
    return {port["nodePort"] for port in spec.get("ports") or () if port.get("nodePort")}


class ServiceAllocator:
    """The allocator of cluster IPs and node ports for one create or update request of a Service."""

    def __init__(self, server: Server) -> None:
        self._server = server
        self._networks = networks.cluster_ip_ranges_by_family(server.cache, server.config)
        self._ports = node_port_range(server.config.network.node_ports)
        self._refused: set[bytes] = set()
        self._given: set[bytes] = set()  # dynamically chosen keys; a conflict on these is retried, not reported

    def mark_already_allocated(self, keys: list[bytes]) -> None:
        """Record that the IP addresses or ports with these datastore keys are in use, so that `allocate` skips them."""
        self._refused.update(keys)

    def released_allocation_keys(self, obj: Object, old: Object) -> list[bytes]:
        """Return the datastore keys of the cluster IPs and node ports that an updated Service no longer uses."""
        kept = set(service_allocation_keys(obj))
        return [key for key in service_allocation_keys(old) if key not in kept]

    async def allocate(self, obj: Object, old: Object | None) -> list[Allocation]:
        """Assign cluster IPs and node ports, and return the new allocations. May be called again after a conflict."""
        spec = obj["spec"]
        self._clear_conflicting_ips_and_ports(spec)
        allocated = set(service_allocation_keys(old)) if old is not None else set()
        if old is not None:
            _preserve_allocations(spec, old["spec"])
        _drop_unsupported_fields(spec)
        if _needs_ip(spec):
            await self._assign_ips(obj, spec, allocated)
        for number, port in enumerate(spec.get("ports") or ()):
            if port.get("nodePort"):
                self._check_requested_port(obj, f"spec.ports[{number}].nodePort", port["nodePort"], allocated)
        if _needs_node_ports(spec):
            await self._assign_node_ports(obj, spec)
        if spec.get("type") == "LoadBalancer" and spec.get("externalTrafficPolicy") == "Local":
            await self._assign_health_check_port(obj, spec, allocated)
        return [self._build_allocation(obj, key) for key in service_allocation_keys(obj) if key not in allocated]

    def _build_allocation(self, obj: Object, key: bytes) -> Allocation:
        if not key.startswith(CLUSTER_IPS):
            metadata = obj["metadata"]
            return Allocation(key, f"/registry/services/{metadata['namespace']}/{metadata['name']}".encode())
        address = key.removeprefix(CLUSTER_IPS).decode()
        return Allocation(key, encode_stored(stored_ip_address(address, obj, now_rfc3339(self._server.clock))))

    def _clear_conflicting_ips_and_ports(self, spec: Object) -> None:
        """Remove the dynamically chosen cluster IPs and node ports that another Service has taken in the meantime."""
        lost = self._given & self._refused
        ips = ["" if _is_ip_address(ip) and ip_address_key(ip) in lost else ip for ip in spec.get("clusterIPs") or ()]
        if "" in ips:
            spec["clusterIP"], spec["clusterIPs"] = ips[0], ips
        for port in spec.get("ports") or ():
            if NODE_PORTS_PREFIX + str(port.get("nodePort")).encode() in lost:
                del port["nodePort"]
        if NODE_PORTS_PREFIX + str(spec.get("healthCheckNodePort")).encode() in lost:
            del spec["healthCheckNodePort"]

    async def _assign_ips(self, obj: Object, spec: Object, allocated: set[bytes]) -> None:
        """Assign a cluster IP for each IP family that does not have one yet."""
        ips = list(spec.get("clusterIPs") or [spec.get("clusterIP") or ""])
        families = spec.get("ipFamilies") or [ip_family(ips[0])]
        ips += [""] * (len(families) - len(ips))
        for ip in filter(None, ips):
            self._check_requested_ip(obj, ip, allocated)
        ips = [ip or await self._find_free_ip(obj, family) for ip, family in zip(ips, families, strict=True)]
        spec["clusterIP"], spec["clusterIPs"] = ips[0], ips

    async def _find_free_ip(self, obj: Object, family: str) -> str:
        """Return a free address from the first range that has one. Raises ApiError if all are full."""
        for ip_range in self._networks.get(family, ()):
            number = await ip_range.find_free(self._server.state, self._refused, self._server.random)
            if number is not None:
                self._given.add(ip_range.key(number))
                return ip_range.name(number)
        raise errors.internal(f"failed to allocate for {obj['metadata']['name']} spec.clusterIPs: range is full")

    def _check_requested_ip(self, obj: Object, wanted: str, allocated: set[bytes]) -> None:
        if not _is_ip_address(wanted):
            raise _invalid_field_error(obj, "spec.clusterIPs[0]", [wanted], "must be a valid IP address")
        number, key = int(ipaddress.ip_address(wanted)), ip_address_key(wanted)
        if key in allocated:
            return
        if not any(ip_range.contains(number) for ip_range in self._networks.get(ip_family(wanted), ())):
            reason = f"failed to allocate IP {wanted}: the provided network does not match the current range"
            raise _invalid_field_error(obj, "spec.clusterIPs", [wanted], reason)
        if key in self._refused:
            reason = f"failed to allocate IP {wanted}: provided IP is already allocated"
            raise _invalid_field_error(obj, "spec.clusterIPs", [wanted], reason)

    async def _assign_node_ports(self, obj: Object, spec: Object) -> None:
        """Assign a Service's node ports. Only a port that the client requested can be shared by several protocols."""
        own = _node_ports_in_port_list(spec)
        if spec.get("healthCheckNodePort"):
            own.add(spec["healthCheckNodePort"])
        for number, port in enumerate(spec.get("ports") or ()):
            if not port.get("nodePort"):
                port["nodePort"] = await self._find_free_port(obj, f"spec.ports[{number}].nodePort", own)
                own.add(port["nodePort"])

    async def _assign_health_check_port(self, obj: Object, spec: Object, allocated: set[bytes]) -> None:
        path = "spec.healthCheckNodePort"
        if wanted := spec.get("healthCheckNodePort"):
            self._check_requested_port(obj, path, wanted, allocated)
            if wanted in _node_ports_in_port_list(spec) and self._ports.key(wanted) not in allocated:
                raise _invalid_field_error(obj, path, wanted, "provided port is already allocated")
        else:
            own = _node_ports_in_port_list(spec)
            spec["healthCheckNodePort"] = await self._find_free_port(obj, path, own)

    def _check_requested_port(self, obj: Object, path: str, wanted: int, allocated: set[bytes]) -> None:
        key = self._ports.key(wanted)
        if key in allocated:
            return
        if not self._ports.contains(wanted):
            span = self._server.config.network.node_ports
            reason = f"provided port is not in the valid range. The range of valid ports is {span}"
            raise _invalid_field_error(obj, path, wanted, reason)
        if key in self._refused:
            raise _invalid_field_error(obj, path, wanted, "provided port is already allocated")

    async def _find_free_port(self, obj: Object, path: str, own: set[int]) -> int:
        number = await self._ports.find_free(self._server.state, self._refused, self._server.random, own)
        if number is None:
            raise errors.internal(f"failed to allocate for {obj['metadata']['name']} {path}: range is full")
        self._given.add(self._ports.key(number))
        return number


def _is_ip_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True


def _needs_ip(spec: Object) -> bool:
    return spec.get("type") != EXTERNAL_NAME and spec.get("clusterIP") != HEADLESS


def _needs_node_ports(spec: Object) -> bool:
    if spec.get("type") == "LoadBalancer":
        return spec.get("allocateLoadBalancerNodePorts", True)
    return spec.get("type") == "NodePort"


def _preserve_allocations(spec: Object, before: Object) -> None:
    """Copy the existing cluster IPs and node ports to an update that omits them."""
    if _needs_ip(spec) and _needs_ip(before) and not spec.get("clusterIP"):
        for name in ("clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy"):
            if name in before:
                spec[name] = before[name]
    if not (_needs_node_ports(spec) and before.get("type") in _TYPES_WITH_NODE_PORTS):
        return
    had = {
        (port.get("protocol"), port["port"]): port["nodePort"]
        for port in before.get("ports") or ()
        if port.get("nodePort")
    }
    taken = _node_ports_in_port_list(spec)
    for port in spec.get("ports") or ():
        kept = had.get((port.get("protocol"), port["port"]))
        if not port.get("nodePort") and kept and kept not in taken:
            port["nodePort"] = kept
            taken.add(kept)


def _drop_unsupported_fields(spec: Object) -> None:
    """Remove the cluster IPs and node ports that the Service's type does not support."""
    if spec.get("type") == EXTERNAL_NAME:
        for name in ("clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy"):
            spec.pop(name, None)
    if spec.get("type") not in _TYPES_WITH_NODE_PORTS:
        for port in spec.get("ports") or ():
            port.pop("nodePort", None)
    if spec.get("clusterIP") == HEADLESS:
        spec["clusterIPs"] = [HEADLESS]


def _invalid_field_error(obj: Object, path: str, value: Any, reason: str) -> errors.ApiError:
    cause = Cause("FieldValueInvalid", f"Invalid value: {_format_value(value)}: {reason}", path)
    return errors.invalid("Service", obj["metadata"]["name"], [cause])


def _format_value(value: Any) -> str:
    return str(value) if isinstance(value, int) else str(value).replace("'", '"')
