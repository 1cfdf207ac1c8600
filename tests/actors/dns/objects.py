"""A small cluster of names for tests: one Service of each form, as the API has them."""

from typing import Any

from kubus.actors.dns import transforms
from kubus.actors.dns.cluster_cache import ClusterCache
from kubus.actors.dns.forwarder import UpstreamServers
from kubus.actors.dns.records import ClusterRecords
from kubus.api.addresses import Address

Object = dict[str, Any]
DOMAIN, OWN = "cluster.local", ("10.96.0.10", "fd00:10:96::a")
HTTP, DNS_UDP = ("http", 80, "TCP"), ("dns", 53, "UDP")


def service(ips: list[str] | None = None, ports: tuple = (HTTP,), **spec: Any) -> Object:
    listed = [{"name": name, "port": number, "protocol": protocol} for name, number, protocol in ports]
    return {"metadata": {}, "spec": {"type": "ClusterIP", "clusterIPs": ips or ["None"], "ports": listed} | spec}


def external(name: str) -> Object:
    return {"metadata": {}, "spec": {"type": "ExternalName", "externalName": name}}


def endpoint(address: str, hostname: str = "", ready: bool = True) -> Object:
    return {"addresses": [address], "conditions": {"ready": ready}} | ({"hostname": hostname} if hostname else {})


def endpoint_slice(key: str, *endpoints: Object, ports: tuple = (HTTP,), kind: str = "IPv4") -> Object:
    namespace, _, name = key.partition("/")
    return {
        "metadata": {"namespace": namespace, "labels": {"kubernetes.io/service-name": name}},
        "addressType": kind,
        "endpoints": list(endpoints),
        "ports": [{"name": name, "port": number, "protocol": protocol} for name, number, protocol in ports],
    }


SERVICES = {
    "shop/web": service(["10.96.0.20"], (HTTP, DNS_UDP, ("", 9000, "TCP"))),
    "shop/both": service(["10.96.0.21", "fd00::21"]),
    "shop/db": service(),
    "shop/idle": service(),
    "shop/early": service(publishNotReadyAddresses=True),
    "shop/portless": service(ports=()),
    "shop/outside": external("www.example.org"),
    "shop/long": external(f"{'a' * 64}.example.org"),
    "shop/alias": external("web.shop.svc.cluster.local."),
    "shop/nowhere": external("gone.shop.svc.cluster.local"),
    "shop/circle": external("circle.shop.svc.cluster.local"),
}
SLICES = {
    "shop/web": endpoint_slice("shop/web", endpoint("10.244.0.9"), ports=(("http", 8080, "TCP"),)),
    "shop/db": endpoint_slice(
        "shop/db", endpoint("10.244.0.5", "db-0"), endpoint("10.244.1.5", "db-1"), endpoint("10.244.2.5"),
        endpoint("10.244.3.5", "db-3", ready=False), ports=(("sql", 5432, "TCP"),),
    ),
    "shop/db-v6": endpoint_slice("shop/db", endpoint("fd00:0::5", "db-0"), ports=(("sql", 5432, "TCP"),), kind="IPv6"),
    "shop/idle": endpoint_slice("shop/idle", endpoint("10.244.0.6", ready=False)),
    "shop/early": endpoint_slice("shop/early", endpoint("10.244.0.7", "early-0", ready=False)),
    "shop/portless": endpoint_slice("shop/portless", endpoint("10.244.0.8"), ports=()),
}  # fmt: skip


def some_records() -> ClusterRecords:
    records = ClusterRecords(DOMAIN, OWN, ["10.96.0.0/16", "10.244.0.0/16"])
    for namespace in ("shop", "default"):
        records.put_namespace(namespace, True)
    for key, found in SERVICES.items():
        records.put_service(key, transforms.trim_service(found))
    for key, found in SLICES.items():
        trimmed = transforms.trim_endpoint_slice(found)
        records.put_slice(trimmed["service"], key, trimmed)
    return records


def some_answers() -> ClusterCache:
    return ClusterCache(some_records())


SERVERS = UpstreamServers((Address("10.0.0.1", 53),))
