"""Applies the rules of a Corefile to a query. Only clusters with an edited Corefile load this module."""

from typing import NamedTuple

from kubus.actors.dns import wire
from kubus.actors.dns.forwarder import ChosenServers
from kubus.actors.dns.records import MAX_ANSWER_RECORDS, parse_reverse_name
from kubus.actors.dns.wire import AAAA, NOERROR, PTR, SERVFAIL, A, Query
from kubus.api.corefile.rules import Corefile, Hosts, RewrittenName, is_in_zones, is_valid_name


class Route(NamedTuple):
    """How a query is resolved: by `response` if there is one, else by the cluster's records, else by `servers`."""

    query: Query  # with the rewritten name
    rewritten: RewrittenName | None = None
    response: bytes | None = None
    serves_cluster: bool = False
    servers: ChosenServers = ()


class CorefileRouter:
    def __init__(self, corefile: Corefile) -> None:
        self._corefile = corefile
        self._turn = 0

    def route(self, query: Query) -> Route | None:
        """Return the route of a query, or None if the Corefile does not cover it."""
        # A label may contain any byte. A dot must not match a separator, and RE2 could split a non-ASCII character.
        name = ".".join([label.replace(".", "?") for label in query.labels]).encode("ascii", "replace").decode() + "."
        block = self._corefile.block_for(name)
        if block is None or query.klass != wire.CLASS_IN:
            return None
        if rewritten := block.rewrite(name):
            name = rewritten.name
            if not is_valid_name(name):
                return Route(query, response=wire.encode_empty_response(query, SERVFAIL))
            query = wire.internal_query(query, tuple(filter(None, name.split("."))))
        response = self._answer_from_hosts(block.hosts, query, name) if block.hosts else None
        return Route(query, rewritten, response, block.serves_cluster, block.upstream_servers(name))

    def _answer_from_hosts(self, hosts: Hosts, query: Query, name: str) -> bytes | None:
        if query.kind == PTR:
            names = hosts.names.get(parse_reverse_name(query.labels) or "")
            records = ((PTR, each, "") for each in names or ())
            return wire.encode_record_response(query, NOERROR, records, (), hosts.ttl_s) if names else None
        if name not in hosts.addresses:
            is_final = is_in_zones(name, hosts.zones) and not is_in_zones(name, hosts.fallthrough)
            return wire.encode_empty_response(query, SERVFAIL) if is_final else None
        known = hosts.addresses[name][:MAX_ANSWER_RECORDS]
        addresses = [each for each in known if query.kind == (AAAA if ":" in each else A)]
        if not addresses:
            return wire.encode_record_response(query, NOERROR, (), (), hosts.ttl_s)
        self._turn += 1
        return wire.encode_address_response(query, addresses, hosts.ttl_s).encode_rotated(self._turn)
