"""The contents of clusterTrustBundle and podCertificate volume sources, and the renewal of Pod certificates."""

import asyncio
from types import SimpleNamespace

import pytest
import structlog
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from kubus.actors.kubelet.environment.downward import ConfigError
from kubus.actors.kubelet.environment.environment import PodEnvironment
from kubus.actors.kubelet.environment.pod_certificates import REQUEST_TIMEOUT_S, PodCertificates
from kubus.actors.kubelet.resources import POD_CERTIFICATE_REQUESTS
from kubus.actors.kubelet.volumes.content import build_volume_files
from kubus.api import features
from kubus.api.meta import Object
from kubus.runtime import environment
from tests.actors.kubelet.sample_pods import pod
from tests.judges.conformance import pods
from tests.judges.conformance.access import Refused
from tests.support.in_process import StartCluster, spaces_of
from tests.support.pod_signer import REFRESH_AFTER_S, SIGNER, certificate, issued_status, outcome, trust_bundle


def anchors(**source) -> list[int]:
    bundles = [
        trust_bundle("a", certificate(1), "a comment\n", certificate(2), live="true"),
        trust_bundle("b", certificate(2), certificate(3)),
        {"metadata": {"name": "c"}, "spec": {"trustBundle": certificate(4)}},
    ]
    volume = {"name": "v", "projected": {"sources": [{"clusterTrustBundle": {"path": "ca", **source}}]}}
    data = build_volume_files(pod(), volume, PodEnvironment(lambda *_: None, trust_bundles=bundles), str)["ca"].data
    return sorted(anchor.serial_number for anchor in x509.load_pem_x509_certificates(data)) if data else []


def test_selected_bundles_are_merged_without_duplicates():
    assert anchors(name="c") == [4]
    assert anchors(signerName=SIGNER, labelSelector={}) == [1, 2, 3]
    assert anchors(signerName=SIGNER, labelSelector={"matchLabels": {"live": "true"}}) == [1, 2]
    for unmatched in ({"signerName": SIGNER}, {"name": "d"}):
        assert anchors(**unmatched, optional=True) == []
        with pytest.raises(ConfigError, match="ClusterTrustBundle"):
            anchors(**unmatched)


def test_certificate_is_requested_renewed_and_finally_denied(start_cluster: StartCluster):
    cluster = start_cluster(nodes=1, kubernetes_version=features.VERSIONS[-1])
    owner = spaces_of(cluster)[0].create("pods", pods.pod(pods.container(None), nodeName="w1"))
    source = {"signerName": SIGNER, "keyType": "ECDSAP256", "userAnnotations": {"example.com/role": "web"}}
    clock = SimpleNamespace(ahead_s=0, monotonic=environment.monotonic, wall=lambda: environment.wall() + clock.ahead_s)
    changed: asyncio.Queue[str] = asyncio.Queue()
    certificates = PodCertificates(
        "w1",
        cluster.api,
        lambda work, name: asyncio.create_task(work),
        changed.put_nowait,
        structlog.get_logger(),
        clock,
    )

    async def requests_at(ahead_s: float) -> list[Object]:
        """Sync the Pod with the kubelet's clock set ahead, and return the requests that this creates."""
        before = (await cluster.api.list(POD_CERTIFICATE_REQUESTS))["items"]
        clock.ahead_s = ahead_s
        await certificates.acquire(owner, [source])
        return [
            request for request in (await cluster.api.list(POD_CERTIFICATE_REQUESTS))["items"] if request not in before
        ]

    async def conclude(request: Object, status: Object) -> None:
        await cluster.api.update(POD_CERTIFICATE_REQUESTS, request | {"status": status}, "status")
        assert await changed.get() == owner["metadata"]["uid"]

    async def play() -> None:
        (ignored,) = await requests_at(0)
        assert ignored["spec"]["unverifiedUserAnnotations"] == source["userAnnotations"]
        assert [(one["apiVersion"], one["kind"]) for one in ignored["metadata"]["ownerReferences"]] == [("v1", "Pod")]
        assert await requests_at(1) == []
        with pytest.raises(ConfigError, match="not issued yet"):
            certificates.get(owner, source)
        (request,) = await requests_at(REQUEST_TIMEOUT_S)
        await conclude(request, issued_status(request))
        key, chain = certificates.get(owner, source)
        assert load_pem_private_key(key, None).public_key() == x509.load_pem_x509_certificate(chain).public_key()
        assert await requests_at(0) == []
        (renewal,) = await requests_at(REFRESH_AFTER_S)
        assert certificates.get(owner, source) == (key, chain)
        await conclude(renewal, issued_status(renewal))
        assert certificates.get(owner, source)[0] != key
        (after_jump,) = await requests_at(-86400)
        await conclude(after_jump, issued_status(after_jump))
        assert await requests_at(-86400) == []
        (last,) = await requests_at(REFRESH_AFTER_S)
        await conclude(last, outcome("Denied"))
        with pytest.raises(ConfigError, match='permanently denied: reason="Test"'):
            certificates.get(owner, source)
        assert await requests_at(10 * REQUEST_TIMEOUT_S) == []

    cluster.run(play())


@pytest.mark.parametrize(
    ("version", "key_types", "key_fields"),
    [
        ("1.35", ["ED25519", "ECDSAP384", "RSA3072"], {"pkixPublicKey", "proofOfPossession"}),
        ("1.36", ["ED25519"], {"stubPKCS10Request"}),
    ],
)
def test_signer_issues_certificates_through_the_beta_api(start_cluster: StartCluster, version, key_types, key_fields):
    switches = {
        "feature_gates": {"PodCertificateRequest": True},
        "runtime_config": {"certificates.k8s.io/v1beta1": True},
    }
    cluster = start_cluster(nodes=1, kubernetes_version=version, **switches)
    space, beta = spaces_of(cluster)[0], "certificates.k8s.io/v1beta1/podcertificaterequests"
    owner = space.create("pods", pods.pod(pods.container(None), nodeName="w1"))
    sources = [{"signerName": SIGNER, "keyType": key_type} for key_type in key_types]
    clock = SimpleNamespace(monotonic=environment.monotonic, wall=environment.wall)
    certificates = PodCertificates(
        "w1", cluster.api, lambda work, name: asyncio.create_task(work), lambda uid: None, structlog.get_logger(), clock
    )

    async def acquire() -> None:
        with features.using(features.FeatureSet(version)):
            await certificates.acquire(owner, sources)

    cluster.run(acquire())
    for request in space.list(beta):
        assert (
            set(filter(request["spec"].get, ("pkixPublicKey", "proofOfPossession", "stubPKCS10Request"))) == key_fields
        )
        space.update(beta, request | {"status": issued_status(request)}, "status")
        with pytest.raises(Refused, match="spec: Invalid value"):
            space.patch(beta, request["metadata"]["name"], {"spec": {"podName": "other"}})
        if "proofOfPossession" in key_fields:
            with pytest.raises(Refused, match="could not verify proof-of-possession signature"):
                space.create(beta, {"metadata": {"name": "copy"}, "spec": request["spec"] | {"podUID": "other"}})
    space.settle()
    for source in sources:
        key, chain = cluster.run(asyncio.to_thread(certificates.get, owner, source))
        assert load_pem_private_key(key, None).public_key() == x509.load_pem_x509_certificate(chain).public_key()
