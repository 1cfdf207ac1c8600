"""A server follows the CA of its clients."""

from kubus.actors.kubelet.server.server import load_tls_context
from kubus.api.config import ClusterConfig
from kubus.cluster.keys.pki import ensure_pki
from kubus.runtime import tls


def test_kubelet_reloads_its_client_ca_unless_it_is_damaged(tmp_path, monkeypatch):
    monkeypatch.setattr(tls, "CHECK_INTERVAL_S", 0)
    pki = ensure_pki(tmp_path, ClusterConfig(nodes={}))
    server = load_tls_context(pki.directory)
    for content, trusted in ((b"damaged", "kubus-ca"), (pki.crt("front-proxy-ca").read_bytes(), "front-proxy-ca")):
        pki.ca_crt.write_bytes(content)
        server.refresh()
        assert [ca["subject"] for ca in server.context.get_ca_certs()] == [((("commonName", trusted),),)]
