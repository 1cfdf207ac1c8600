"""The proxy and the DNS server for an in-process cluster, which has neither a kernel nor sockets."""

from kubus.actors.dns import wire
from kubus.actors.dns.actor import DnsActor
from kubus.actors.proxy.actor import ProxyActor
from kubus.actors.proxy.endpoints import udp_frontends
from kubus.actors.proxy.tables import render_transaction

QUERY_HEADER = bytes.fromhex("0001 0100 0001 0000 0000 0000")


class RenderingProxy(ProxyActor):
    """Also computes what a proxy on a simulated node leaves out. `transactions` has the input of nft."""

    def __init__(self, setup):
        super().__init__(setup)
        self.transactions = []

    async def _write_transaction(self, differences, *, whole):
        self.transactions.append(render_transaction(self.table, self.tables, differences, whole=whole))
        return await super()._write_transaction(differences, whole=whole)

    async def _render_rules_for_key(self, key):
        await super()._render_rules_for_key(key)
        if key:
            service, slices = self._services.get(key), self._slices.by_index("service", key)
            self._udp.set_frontends(key, udp_frontends(service, slices, self._families, {}))
            self._checks.update_service(key, service, slices, self._locality.local_node_names)
            self._announced.update_service(key, service)


class QueryingDns(DnsActor):
    """Listens on no socket. Instead, it looks up the names and addresses of each Service that changes."""

    async def start(self):
        self._services.on_change(lambda key, old, new: self.spawn(self._look_up(key), "queries"))
        self._slices.on_change(lambda key, old, new: self.spawn(self._look_up((new or old)["service"]), "queries"))
        self._nodes.on_change(lambda key, old, new: self.spawn(self._query([key]), "queries"))
        await super().start()

    async def _serve_udp(self, address):
        pass

    _serve_tcp = _serve_metrics = _serve_udp

    async def _look_up(self, key):
        service = ".".join([*reversed(key.split("/")), "svc", self._records.domain])
        addresses = sorted({each for each in self._records._service_and_endpoint_ips(key) if "." in each})
        reverse = [".".join([*reversed(each.split(".")), "in-addr.arpa"]) for each in addresses[:3]]
        await self._query([service, f"a.{service}", f"_http._tcp.{service}"], (wire.A, wire.AAAA, wire.SRV, wire.ANY))
        await self._query(reverse, (wire.PTR,))

    async def _query(self, names, kinds=(wire.A, wire.AAAA)):
        for name in filter(wire.is_valid_name, names):
            for kind in kinds:
                response = await self._questions.answer(QUERY_HEADER + wire.encode_question(name.split("."), kind))
                assert response, f"no response for {name}"
