"""Table columns for Services, endpoints, Ingresses, NetworkPolicies and other networking kinds."""

from kubus.actors.apiserver.resources.columns.cells import (
    AGE_COLUMN,
    NAME_COLUMN,
    NONE,
    UNSET,
    WIDE_PRIORITY,
    class_name_column,
    computed_column,
    format_labels,
    join_with_commas,
    read_path,
    string_column,
)
from kubus.actors.apiserver.resources.resource import Column
from kubus.api.addresses import Address
from kubus.api.selectors import format_selector

MAX_ITEMS_PER_CELL = 3  # addresses or ports per cell; the rest appear as "+ N more..."


def _format_external_ips(service: dict) -> str:
    spec = service.get("spec") or {}
    if spec.get("type") == "ExternalName":
        return spec.get("externalName", "")
    external = list(spec.get("externalIPs") or ())
    if spec.get("type") == "LoadBalancer":
        ingress = read_path(service, "status.loadBalancer.ingress", [])
        found = [point.get("ip") or point.get("hostname", "") for point in ingress] + external
        return join_with_commas(found, "<pending>")
    return join_with_commas(external)


def _format_service_ports(service: dict) -> str:
    shown = []
    for port in read_path(service, "spec.ports", []):
        node_port = f":{port['nodePort']}" if port.get("nodePort") else ""
        shown.append(f"{port.get('port')}{node_port}/{port.get('protocol', 'TCP')}")
    return join_with_commas(shown)


SERVICE_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    string_column("Type", "spec.type"),
    string_column("Cluster-IP", "spec.clusterIP"),
    computed_column("External-IP", _format_external_ips),
    computed_column("Port(s)", _format_service_ports),
    AGE_COLUMN,
    computed_column("Selector", lambda obj: format_labels(read_path(obj, "spec.selector")), WIDE_PRIORITY),
)


def _join_truncated(found: list[str], empty: str) -> str:
    more = f" + {len(found) - MAX_ITEMS_PER_CELL} more..." if len(found) > MAX_ITEMS_PER_CELL else ""
    return join_with_commas(found[:MAX_ITEMS_PER_CELL], empty) + more


def _format_endpoints(obj: dict) -> str:
    found: list[str] = []
    for subset in obj.get("subsets") or ():
        ips = [address.get("ip", "") for address in subset.get("addresses") or ()]
        ports = subset.get("ports") or ()
        found += [str(Address(ip, port.get("port", 0))) for port in ports for ip in ips] if ports else ips
    return _join_truncated(found, NONE)


ENDPOINTS_COLUMNS: tuple[Column, ...] = (NAME_COLUMN, computed_column("Endpoints", _format_endpoints), AGE_COLUMN)


def _format_slice_ports(obj: dict) -> str:
    return _join_truncated([str(port.get("port", "*")) for port in obj.get("ports") or ()], UNSET)


def _format_slice_endpoints(obj: dict) -> str:
    return _join_truncated(
        [a for endpoint in obj.get("endpoints") or () for a in endpoint.get("addresses") or ()], UNSET
    )


ENDPOINT_SLICE_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    string_column("AddressType", "addressType"),
    computed_column("Ports", _format_slice_ports),
    computed_column("Endpoints", _format_slice_endpoints),
    AGE_COLUMN,
)


def _format_ingress_hosts(ingress: dict) -> str:
    hosts = [rule["host"] for rule in read_path(ingress, "spec.rules", []) if rule.get("host")]
    return _join_truncated(hosts, "*")


def _format_ingress_address(ingress: dict) -> str:
    return ",".join(p.get("ip") or p.get("hostname", "") for p in read_path(ingress, "status.loadBalancer.ingress", []))


INGRESS_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    string_column("Class", "spec.ingressClassName"),
    computed_column("Hosts", _format_ingress_hosts),
    computed_column("Address", _format_ingress_address),
    computed_column("Ports", lambda obj: "80, 443" if read_path(obj, "spec.tls") else "80"),
    AGE_COLUMN,
)

INGRESS_CLASS_COLUMNS: tuple[Column, ...] = (
    class_name_column("IngressClass"),
    string_column("Controller", "spec.controller"),
    computed_column(
        "Parameters",
        lambda obj: ".".join(
            filter(None, (read_path(obj, "spec.parameters.kind"), read_path(obj, "spec.parameters.apiGroup")))
        ) + f"/{read_path(obj, 'spec.parameters.name')}" if read_path(obj, "spec.parameters") else NONE,
    ),
    AGE_COLUMN,
)  # fmt: skip


def _format_parent_ref(address: dict) -> str:
    parent = read_path(address, "spec.parentRef")
    if not parent:
        return NONE
    resource = ".".join(filter(None, (parent.get("resource"), parent.get("group")))).lower()
    return "/".join(filter(None, (resource, parent.get("namespace"), parent.get("name"))))


IP_ADDRESS_COLUMNS: tuple[Column, ...] = (NAME_COLUMN, computed_column("ParentRef", _format_parent_ref), AGE_COLUMN)

SERVICE_CIDR_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    computed_column("CIDRs", lambda obj: join_with_commas(read_path(obj, "spec.cidrs", []))),
    AGE_COLUMN,
)

NETWORK_POLICY_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    computed_column("Pod-Selector", lambda obj: format_selector(read_path(obj, "spec.podSelector")) or NONE),
    AGE_COLUMN,
)
