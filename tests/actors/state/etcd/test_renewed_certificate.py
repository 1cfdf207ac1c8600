"""Renewed certificates between etcd's API and its clients: neither side needs a restart."""

import asyncio
import datetime
import ssl

import pytest

from kubus.actors.apiserver.storage.etcd.peers import MemberConnections
from kubus.actors.state.etcd.grpc_server import GrpcServer
from kubus.api.addresses import Address
from kubus.api.config import ClusterConfig, EtcdConfig, EtcdTlsConfig, NodeConfig, StateConfig
from kubus.api.etcd.rpc import SERVICES
from kubus.bus import Unavailable
from kubus.cluster.keys import pki


class Nothing:
    """A service that receives no requests."""

    def __getattr__(self, name: str):
        return None


async def served(port: int, keys) -> bytes:
    context = ssl.create_default_context(cafile=str(keys / "ca.crt"))
    context.load_cert_chain(keys / "client.crt", keys / "client.key")
    context.set_alpn_protocols(["h2"])
    _, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context)
    shown = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
    writer.close()
    return shown


def test_the_next_handshake_shows_the_new_certificate(tmp_path):
    config = ClusterConfig(nodes={"m1": NodeConfig(roles=["state"])}, state=StateConfig(etcd=EtcdConfig()))
    keys = pki.ensure_pki(tmp_path, config).directory / "etcd"

    async def main() -> None:
        front = GrpcServer(dict.fromkeys(SERVICES, Nothing()), lambda: True, pytest.fail)
        port = await front.start(Address("127.0.0.1", 0), keys)
        first = await served(port, keys)
        assert first == await served(port, keys)
        pki.ensure_pki(
            tmp_path, config, pki.RenewalOptions(datetime.datetime.now(datetime.UTC), frozenset({keys / "server.crt"}))
        )
        assert await served(port, keys) == ssl.PEM_cert_to_DER_cert((keys / "server.crt").read_text()) != first
        await front.stop()

    asyncio.run(main())


def test_api_server_loads_replaced_etcd_certificates(tmp_path):
    """The old certificate has expired."""
    config = ClusterConfig(nodes={"m1": NodeConfig(roles=["state"])}, state=StateConfig(etcd=EtcdConfig()))
    now = datetime.datetime.now(datetime.UTC)
    keys = pki.ensure_pki(tmp_path, config, pki.RenewalOptions(now - datetime.timedelta(days=400))).directory / "etcd"
    own = tmp_path / "own.crt"
    own.write_bytes((keys / "client.crt").read_bytes())
    pki.ensure_pki(tmp_path, config, pki.RenewalOptions(now))

    async def main() -> None:
        front = GrpcServer(dict.fromkeys(SERVICES, Nothing()), lambda: True, pytest.fail)
        port = await front.start(Address("127.0.0.1", 0), keys)
        tls = EtcdTlsConfig(ca="pki/etcd/ca.crt", cert="own.crt", key="pki/etcd/client.key")
        peers = MemberConnections([f"https://127.0.0.1:{port}"], tls, tmp_path)
        with pytest.raises(Unavailable):
            await peers.get_connected_member()
        own.write_bytes((keys / "client.crt").read_bytes())
        assert (await peers.get_connected_member()).endpoint.endswith(str(port))
        await peers.close()
        await front.stop()

    asyncio.run(main())
