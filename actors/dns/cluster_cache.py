"""Responses for cluster names, cached in encoded form.

The cache is keyed by the query's bytes and shared by all clients. Each entry is linked to its sources (Services,
Namespaces or addresses) and is invalidated when one changes, so a cached response is never stale.
"""

import importlib
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from kubus.actors.dns import wire
from kubus.actors.dns.records import (
    NAME_SERVER_HOSTNAME,
    REVERSE_LOOKUP_ZONES,
    ClusterRecords,
    Labels,
    LookupResult,
    Record,
    parse_reverse_name,
)
from kubus.actors.dns.wire import (
    AAAA,
    ADDRESS_FAMILY_BY_TYPE,
    ANY,
    CNAME,
    NAME_RECORD_TYPES,
    NOERROR,
    NXDOMAIN,
    A,
    AddressResponse,
    Query,
)

RECORD_TTL_S = 0  # for all cluster records, so that clients do not cache the address of a deleted Pod
MAX_CACHED_RESPONSES = 20_000  # cached responses of about 400 bytes each; when full, the cache is cleared
MAX_CNAME_CHAIN = 8  # CNAME chain length at which a loop is assumed
SLOW_PATH_MODULE = "kubus.actors.dns.slow_path"


class UpstreamLookup(NamedTuple):
    """A name to resolve upstream: the queried name, or the target of an ExternalName Service."""

    name: Labels
    aliases: tuple[Record, ...] = ()


class SlowPathNotLoadedError(Exception):
    """The query needs dnspython, which is not loaded yet and is too slow to import on the event loop."""


_slow_path_module: Any = None  # set once fully imported; `sys.modules` also lists partly imported modules


def load_slow_path() -> Any:
    """Import and return the module that handles rare queries with dnspython, which most clusters never need."""
    global _slow_path_module
    _slow_path_module = importlib.import_module(SLOW_PATH_MODULE)
    return _slow_path_module


def get_loaded_slow_path() -> Any:
    """Return the module that handles rare queries with dnspython. Raises SlowPathNotLoadedError until it is loaded."""
    if _slow_path_module is None:
        raise SlowPathNotLoadedError
    return _slow_path_module


class ClusterCache:
    def __init__(self, records: ClusterRecords, serial: int = 1) -> None:
        self._records = records
        self._serial = serial
        self._domain = tuple(records.domain.split("."))
        self._server = wire.encode_name(f"{NAME_SERVER_HOSTNAME}.{records.domain}")
        self._cache: dict[bytes, bytes | AddressResponse] = {}
        self._by_source: dict[str, set[bytes]] = defaultdict(set)
        self._turn = 0

    def __len__(self) -> int:
        return len(self._cache)

    def get_cached_response(self, message: bytes) -> bytes | None:
        """Return the cached response to an encoded DNS query, or None. Neither includes the two-byte message ID."""
        found = self._cache.get(message)
        return self._rotate_addresses(found) if isinstance(found, AddressResponse) else found

    def clear(self) -> None:
        self._cache.clear()
        self._by_source.clear()

    def invalidate(self, sources: Iterable[str]) -> None:
        """Invalidate the cached responses that depend on the given Services, Namespaces or IP addresses."""
        for source in sources:
            for message in self._by_source.pop(source, ()):
                self._cache.pop(message, None)

    def answer(self, query: Query, message: bytes = b"") -> bytes | UpstreamLookup:
        """Return the response to a query, or the name to resolve upstream. Raises SlowPathNotLoadedError.

        Pass the raw query without its ID as `message` to cache the response.
        """
        if query.klass != wire.CLASS_IN:
            return wire.encode_empty_response(query, wire.REFUSED)
        sources: list[str] = []
        aliases: list[Record] = []
        name, zone = query.labels, len(self._domain)
        while True:
            found, source = self._lookup_records(name, query.kind)
            if found is None:
                return UpstreamLookup(name, tuple(aliases))
            sources.append(source)
            if query.kind in (CNAME, ANY) or not found.records or found.records[0].kind != CNAME:
                break
            if len(aliases) == MAX_CNAME_CHAIN:
                return wire.encode_empty_response(query, wire.SERVFAIL)
            aliases += found.records
            name = tuple(found.records[0].data.rstrip(".").lower().split("."))
        if name[-2:] in REVERSE_LOOKUP_ZONES:
            zone = 2
        zone = min(zone, len(query.labels))  # a Node's name can be shorter than the cluster domain
        made = self._build_response(query, found, aliases, zone)
        if message and query.is_cacheable:
            self._cache_response(message, made, sources)
        return made if isinstance(made, bytes) else self._rotate_addresses(made)

    def _lookup_records(self, name: Labels, kind: int) -> tuple[LookupResult | None, str]:
        """Return a name's DNS records (None outside the cluster) and the key of the API object that defines them."""
        below = len(name) - len(self._domain)
        if below >= 0 and name[below:] == self._domain:
            return self._records.lookup_name(name[:below], kind)
        if name[-2:] in REVERSE_LOOKUP_ZONES and (address := parse_reverse_name(name)):
            return self._records.lookup_ptr(address, kind), address
        return self._records.lookup_host(".".join(name), kind)

    def _build_response(
        self, query: Query, found: LookupResult, aliases: Sequence[Record], zone: int
    ) -> bytes | AddressResponse:
        rcode = NOERROR if found.exists else NXDOMAIN
        if aliases:
            named = (record._replace(name=aliases[-1].data) for record in found.records)
            found = found._replace(records=(*link_cname_chain(aliases), *named))
        elif not found.records:
            return wire.encode_negative_response(query, rcode, zone, self._server, self._serial, RECORD_TTL_S)
        elif query.kind in (A, AAAA):
            return wire.encode_address_response(query, [record.data for record in found.records], RECORD_TTL_S)
        if all(record.kind in NAME_RECORD_TYPES or record.kind in ADDRESS_FAMILY_BY_TYPE for record in found.records):
            return wire.encode_record_response(query, rcode, found.records, found.additional, RECORD_TTL_S)
        return get_loaded_slow_path().answer(query, found, RECORD_TTL_S)

    def _cache_response(self, message: bytes, made: bytes | AddressResponse, sources: Iterable[str]) -> None:
        if len(self._cache) >= MAX_CACHED_RESPONSES:
            self.clear()
        self._cache[message] = made
        for source in sources:
            self._by_source[source].add(message)

    def _rotate_addresses(self, found: AddressResponse) -> bytes:
        self._turn += 1
        return found.encode_rotated(self._turn)


def link_cname_chain(aliases: Sequence[Record]) -> tuple[Record, ...]:
    """Return a CNAME chain with each record's owner set to the previous record's target."""
    names = ["", *(alias.data for alias in aliases)]
    return tuple(alias._replace(name=name) for alias, name in zip(aliases, names, strict=False))
