"""A container's view of its projected trust bundle and certificate."""

import pytest

from tests.conftest import REAL_CONFIG, brought_up, need_real
from tests.judges.conformance.access import Api
from tests.judges.conformance.pods import Space, script, space_of, stoppable
from tests.support.pod_signer import SIGNER, certificate, issued_status, trust_bundle

pytestmark = [pytest.mark.real, pytest.mark.long]

BUNDLES, REQUESTS = "certificates.k8s.io/v1/clustertrustbundles", "certificates.k8s.io/v1/podcertificaterequests"


@pytest.fixture
def cluster():
    need_real()
    yield from brought_up(real=True, config=f'kubernetes_version: "1.37"\n{REAL_CONFIG}')


def test_pod_waits_for_its_certificate_and_follows_its_trust_bundles(cluster):
    api = Api(cluster)
    sources = [
        {"podCertificate": {"signerName": SIGNER, "keyType": "RSA3072", "credentialBundlePath": "own.pem"}},
        {"clusterTrustBundle": {"signerName": SIGNER, "labelSelector": {}, "optional": True, "path": "ca.pem"}},
    ]
    command = stoppable("cat /tls/own.pem; until [ -s /tls/ca.pem ]; do sleep 0.1; done; cat /tls/ca.pem")
    with space_of(api, "pod-certificates") as space:
        name = space.start(script(command, {"/tls": {"projected": {"sources": sources}}}))
        api.wait_for(
            lambda: any("not issued yet" in event["message"] for event in space.list("events")), "the Pod waits", 60
        )
        (request,) = space.list(REQUESTS)
        status = issued_status(request)
        space.update(REQUESTS, request | {"status": status}, "status")
        space.ready(name)
        Space(api, "").create(BUNDLES, trust_bundle("a", certificate()))
        assert space.output(name).endswith(f"-----END PRIVATE KEY-----\n{status['certificateChain']}{certificate()}")
        Space(api, "").delete(BUNDLES, "example.com:signer:a")
