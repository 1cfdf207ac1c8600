"""Reads the ConfigMap kube-system/kube-dns. The DNS server applies it, and the API server checks it."""

from collections.abc import Mapping

import msgspec

from kubus.api import names
from kubus.api.addresses import is_name_server
from kubus.api.config import DnsConfig

STUBS_KEY, UPSTREAM_KEY = "stubDomains", "upstreamNameservers"
MAX_SERVERS = 15  # of one list, as for a Corefile's `forward`; each query iterates over its list
MAX_QUOTED_CHARS = 100  # of a value in a message, because a warning is an HTTP header
_EXPECTED_BY_KEY = {
    STUBS_KEY: 'a JSON object with a list of servers for each domain, such as {"corp.example": ["10.0.0.4"]}',
    UPSTREAM_KEY: 'a JSON list of servers, such as ["10.0.0.2"]',
}
SHADOWED_STUB_PROBLEM = "has no effect, because the built-in DNS server answers all names in the cluster domain itself"


def read_name_servers(data: Mapping[str, str]) -> DnsConfig:
    """Return the servers in the data of the ConfigMap. Raises ValueError if any of them is invalid."""
    upstream = _decode(data, UPSTREAM_KEY, list[str])
    stubs = _decode(data, STUBS_KEY, dict[str, list[str]])
    _check_servers(UPSTREAM_KEY, upstream)
    for domain, servers in stubs.items():
        if names.dns_subdomain(domain.lower().removesuffix(".")):
            raise ValueError(f"{STUBS_KEY}: expected a domain such as corp.example, got {domain[:MAX_QUOTED_CHARS]!r}")
        if not servers:
            raise ValueError(f"{STUBS_KEY}: {domain} has no server")
        _check_servers(f"{STUBS_KEY}: {domain}", servers)
    return DnsConfig(upstream_nameservers=upstream, stub_domains=stubs)


def shadowed_stub_domains(servers: DnsConfig, cluster_domain: str) -> list[str]:
    """Return the stub domains at or under the cluster domain, whose queries are never forwarded."""
    return [name for name in servers.stub_domains if f".{name.lower().rstrip('.')}".endswith(f".{cluster_domain}")]


def name_server_warnings(data: Mapping[str, str], cluster_domain: str) -> list[str]:
    """Return the API warnings for a write to the ConfigMap."""
    warnings = []
    try:
        if shadowed := ", ".join(shadowed_stub_domains(read_name_servers(data), cluster_domain)):
            warnings.append(f"{STUBS_KEY}: {shadowed[:MAX_QUOTED_CHARS]}: {SHADOWED_STUB_PROBLEM}")
    except ValueError as error:
        warnings.append(f"{error}; the built-in DNS server keeps its previous servers until it restarts")
    if unknown := ", ".join(sorted(data.keys() - {STUBS_KEY, UPSTREAM_KEY})):
        warnings.append(
            f"{unknown[:MAX_QUOTED_CHARS]}: the built-in DNS server ignores all keys but {STUBS_KEY} and {UPSTREAM_KEY}"
        )
    return warnings


def _decode[T](data: Mapping[str, str], key: str, shape: type[T]) -> T:
    try:
        return msgspec.json.decode(data[key], type=shape) if key in data else shape()
    except msgspec.DecodeError:
        raise ValueError(f"{key}: expected {_EXPECTED_BY_KEY[key]}") from None


def _check_servers(place: str, servers: list[str]) -> None:
    if len(servers) > MAX_SERVERS:
        raise ValueError(f"{place}: expected at most {MAX_SERVERS} servers, got {len(servers)}")
    for server in servers:
        if not is_name_server(server):
            raise ValueError(
                f"{place}: expected an IP address with an optional port, got {server[:MAX_QUOTED_CHARS]!r}"
            )
