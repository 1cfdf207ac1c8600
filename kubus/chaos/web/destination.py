"""Resolves a URL from the cluster's objects. DNS is never asked, so an Ingress's host cannot lead to production."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import urlsplit

from kubus.api.meta import key_of
from kubus.api.objects import ingress as contract
from kubus.api.objects.services import load_balancer_ingress
from kubus.chaos.faults import InvalidFaultsError

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Service
    from kubus.api_types.networking_v1 import HTTPIngressPath, Ingress, IngressBackend, IngressServiceBackend


class Destination(NamedTuple):
    address: str
    port: int
    backend: Service  # the Service that gets the requests in the end
    target_port: int | str


def resolve_url(
    url: str, namespace: str, services: Sequence[Service], ingresses: Sequence[Ingress], host_header: str = ""
) -> Destination:
    """Raises InvalidFaultsError. `ingresses` are those of the namespace, and `services` those of the cluster."""
    parts = urlsplit(url)
    host, port = (parts.hostname or "").rstrip("."), parts.port or contract.PORTS[parts.scheme]
    by_key = {key_of(each): each for each in services}
    name, service_namespace, suffix, *_ = *host.split("."), "", ""
    entry = by_key.get(f"{service_namespace or namespace}/{name}") if suffix in ("", "svc") else None
    entry = entry or next((each for each in services if host in _addresses_of(each)), None)
    ingress, backend = _match_ingress(ingresses, host_header.partition(":")[0] or host, parts.path or "/")
    published = {each.get("ip") for each in load_balancer_ingress(dict(ingress or {}))}
    controllers = (each for each in services if published.intersection(_addresses_of(each)))
    controller = next(controllers, by_key.get(contract.KEY))
    # Any name would match a rule without a host, and so would a misspelled Service.
    if entry is None and ingress is not None and ("." in host or host in ("localhost", *_hosts_of(ingress))):
        entry = controller
    if entry is None:
        names = [each["metadata"]["name"] for each in services if each["metadata"]["namespace"] == namespace]
        names += [name for each in ingresses for name in _hosts_of(each)]
        raise InvalidFaultsError(
            f"no Service or Ingress serves {url}; the namespace {namespace} has {', '.join(names) or 'none'}"
        )
    if (address := entry["spec"].get("clusterIP") or "None") == "None":
        raise InvalidFaultsError(f"Service {key_of(entry)} has no cluster IP, so it balances no requests")
    if not (target_port := _target_port(entry, port)):
        ports = ", ".join(str(each["port"]) for each in entry["spec"]["ports"])
        raise InvalidFaultsError(f"Service {key_of(entry)} has no port {port}, only {ports}; change the URL")
    if entry is not controller or (service := by_key.get(f"{namespace}/{backend.get('name')}")) is None:
        return Destination(address, port, entry, target_port)
    wanted = backend["port"].get("number") or backend["port"]["name"]
    return Destination(address, port, service, _target_port(service, wanted))


def _addresses_of(service: Service) -> list[str]:
    balancers = [each["ip"] for each in load_balancer_ingress(service) if each.get("ip")]
    return [*(service["spec"].get("clusterIPs") or ()), *balancers]


def _hosts_of(ingress: Ingress) -> list[str]:
    return [rule["host"] for rule in ingress["spec"].get("rules") or () if rule.get("host")]


def _target_port(service: Service, wanted: int | str) -> int | str:
    ports = (each for each in service["spec"].get("ports") or () if wanted in (each["port"], each.get("name")))
    return next((each["targetPort"] for each in ports), 0)


def _match_ingress(ingresses: Sequence[Ingress], host: str, path: str) -> tuple[Ingress | None, IngressServiceBackend]:
    """Return the Ingress with the most specific rule for a request, and the rule's reference to a Service."""
    matches: list[tuple[tuple[int, int], Ingress | None, IngressBackend]] = [((-1, 0), None, {})]
    for ingress in ingresses:
        if default := ingress["spec"].get("defaultBackend"):
            matches.append(((contract.HostRank.NONE, 0), ingress, default))
        for rule in ingress["spec"].get("rules") or ():
            if (pattern := rule.get("host") or "") in ("", host, "*." + host.partition(".")[2]):
                for each in (rule.get("http") or {}).get("paths") or ():
                    if _matches_path(each, path):
                        rank = contract.HostRank.of(pattern), len(each.get("path") or "")
                        matches.append((rank, ingress, each["backend"]))
    _, found, backend = max(matches, key=lambda match: match[0])
    return found, backend.get("service") or {}


def _matches_path(rule: HTTPIngressPath, path: str) -> bool:
    pattern: str = rule.get("path") or "/"
    if rule["pathType"] == "Exact":
        return path == pattern
    if rule["pathType"] == "Prefix" and "(" not in pattern:
        return f"{path}/".startswith(pattern.rstrip("/") + "/")
    return path.startswith(contract.literal_prefix(pattern))  # it can be a regular expression
