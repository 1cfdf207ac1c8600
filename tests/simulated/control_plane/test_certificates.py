"""ClusterTrustBundles and PodCertificateRequests: their validation, permissions and controllers."""

import base64
import re

import pytest

from kubus.actors.apiserver.resources.kinds.pods.volumes import validate_volumes
from kubus.actors.apiserver.resources.validation import walk
from kubus.actors.controller_manager.auth.certificates import cleaner
from kubus.actors.kubelet.environment.pod_certificates import generate_key
from tests.judges.conformance.access import Object, Refused
from tests.judges.conformance.pods import Space, container, pod
from tests.simulated.control_plane.support import as_user, grant
from tests.support.in_process import StartCluster, spaces_of
from tests.support.pod_signer import SIGNER, certificate, issued_status, outcome, trust_bundle

GROUP = "certificates.k8s.io"
BUNDLES, REQUESTS = f"{GROUP}/v1/clustertrustbundles", f"{GROUP}/v1/podcertificaterequests"
SOURCE = {"signerName": SIGNER, "keyType": "ED25519", "keyPath": "key"}


def refused(message: str):
    return pytest.raises(Refused, match=re.escape(message))


def pod_with(*sources: Object) -> Object:
    return pod(container(None), nodeName="w1", volumes=[{"name": "v", "projected": {"sources": sources}}])


def new_request(space: Space, whole: Space) -> Object:
    subjects = {
        "pod": space.create("pods", pod_with({"podCertificate": SOURCE})),
        "serviceAccount": space.get("serviceaccounts", "default"),
        "node": whole.get("nodes", "w1"),
    }
    spec = {"signerName": SIGNER, "stubPKCS10Request": base64.b64encode(generate_key("ED25519")[1]).decode()}
    for prefix, subject in subjects.items():
        spec |= {f"{prefix}Name": subject["metadata"]["name"], f"{prefix}UID": subject["metadata"]["uid"]}
    space.settle()
    return {"metadata": {"name": "r"}, "spec": spec}


def test_api_server_ca_is_published_for_all_service_accounts(newest):
    space, whole = newest
    (bundle,) = as_user(whole, "system:serviceaccount:default:default").list(BUNDLES)
    assert bundle["spec"]["trustBundle"] == space.get("configmaps", "kube-root-ca.crt")["data"]["ca.crt"]
    whole.patch(BUNDLES, bundle["metadata"]["name"], {"spec": {"trustBundle": certificate()}})
    whole.create(BUNDLES, {"metadata": {"name": "kubernetes.io:kube-apiserver-serving:old"}, "spec": bundle["spec"]})
    whole.settle()
    assert [published["spec"] for published in whole.list(BUNDLES)] == [bundle["spec"]]


def test_bundle_needs_distinct_cas_and_permission_to_attest(newest):
    _, whole = newest
    valid = trust_bundle("a", certificate())
    for bundle, message in [
        (trust_bundle("a"), "at least one trust anchor must be provided"),
        (trust_bundle("a", certificate(), certificate()), "duplicate trust anchor (indices [0 1])"),
        (trust_bundle("a", certificate(), certificate(is_ca=False)), "entry 1 does not have the CA bit set"),
        (trust_bundle("a", certificate().replace("MI", "AA")), "entry 0 does not parse as X.509"),
        (trust_bundle("a", generate_key("ED25519")[0].decode()), "entry 0 has bad block type: PRIVATE KEY"),
        (valid | {"metadata": {"name": "a"}}, "must be named with prefix example.com:signer:"),
        (valid | {"spec": {"trustBundle": certificate()}}, 'without signer name must not have ":"'),
    ]:
        with refused(message):
            whole.create(BUNDLES, bundle)
    ann, name = as_user(whole, "ann"), whole.create(BUNDLES, valid)["metadata"]["name"]
    grant(whole, "ann", "*", GROUP, "clustertrustbundles")
    with refused("user not permitted to attest"):
        ann.create(BUNDLES, trust_bundle("b", certificate()))
    with refused("user not permitted to attest"):
        ann.patch(BUNDLES, name, {"metadata": {"labels": {"live": "true"}}})
    grant(whole, "ann", "attest", GROUP, "signers", "example.com/*")
    assert ann.create(BUNDLES, trust_bundle("b", certificate()))["spec"] == valid["spec"]


def test_invalid_projections_are_rejected():
    for source, message in [
        ({"clusterTrustBundle": {"path": "ca"}}, "either name or signerName must be specified"),
        ({"clusterTrustBundle": {"name": "a", "path": "../ca"}}, "must not contain '..'"),
        ({"clusterTrustBundle": {"name": "a", "path": "key"}}, 'Invalid value: "key": conflicting duplicate paths'),
        ({"podCertificate": SOURCE | {"keyPath": "/key"}}, "must be a relative path"),
        ({"podCertificate": SOURCE | {"keyType": "RSA512"}}, 'Unsupported value: "RSA512"'),
        ({"podCertificate": SOURCE | {"maxExpirationSeconds": 5}}, "maxExpirationSeconds must be >= 3600"),
    ]:
        volumes = pod_with({"podCertificate": SOURCE}, source)["spec"]["volumes"]
        _, causes = validate_volumes(volumes, "volumes", walk.type_rule("Volume"))
        assert any(message in cause.message for cause in causes), causes


def test_node_requests_certificates_only_for_the_volumes_of_its_pods(newest, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(cleaner, "POD_REQUEST_RETENTION_S", 5)
    space, whole = newest
    request, node = new_request(space, whole), as_user(space, "system:node:w1")
    unscheduled = space.create("pods", pod(container(None), schedulerName="none"))["metadata"]
    space.settle()
    for change, message in [
        ({"nodeName": "w2"}, 'which is not the requesting node "w1"'),
        *(({name: "other"}, 'with UID "other"') for name in ("nodeUID", "podUID", "serviceAccountUID")),
        ({"podName": unscheduled["name"], "podUID": unscheduled["uid"]}, 'is not running on node "w1"'),
        ({"serviceAccountName": "admin"}, "differs from running pod"),
        ({"signerName": "example.com/other"}, "does not mount a podCertificate projected volume"),
        ({"stubPKCS10Request": "AAAA"}, "must be a valid PKCS#10 CSR"),
    ]:
        with refused(message):
            node.create(REQUESTS, request | {"spec": request["spec"] | change})
    assert node.create(REQUESTS, request)["spec"]["maxExpirationSeconds"] == 86_400
    assert len(node.api.json("GET", whole.path(REQUESTS), fieldSelector="spec.nodeName=w1")["items"]) == 1
    with refused("cannot list"):
        node.list(REQUESTS)
    with refused("cannot get"):
        as_user(space, "system:node:w2").get(REQUESTS, "r")
    space.api.cluster.advance(7)
    assert space.list(REQUESTS) == []


def test_signer_writes_one_consistent_outcome(newest):
    space, whole = newest
    request, signer = space.create(REQUESTS, new_request(space, whole)), as_user(space, "signer")
    issued = issued_status(request)
    grant(whole, "signer", "patch", GROUP, "podcertificaterequests/status")
    with refused('is not permitted to "sign"'):
        signer.patch(REQUESTS, "r", {"status": issued}, "status")
    grant(whole, "signer", "sign", GROUP, "signers", SIGNER)
    for status, message in [
        (outcome("Approved"), 'Unsupported value: "Approved"'),
        (outcome("Issued"), "must contain at least one certificate"),
        (issued | outcome("Denied"), "non-condition status fields must be empty"),
        (issued | {"certificateChain": certificate()}, "was not issued to the requested public key"),
        (issued | {"notAfter": None}, "status.notAfter: Required value"),
        (issued | {"beginRefreshAt": issued["notAfter"]}, "at least 10 minutes before status.notAfter"),
        (issued_status(request, lifetime_s=86_401), "must be <= spec.maxExpirationSeconds (86400)"),
        (issued_status(request, skew_s=-400), "within 5 minutes"),
    ]:
        with refused(message):
            signer.patch(REQUESTS, "r", {"status": status}, "status")
    signer.patch(REQUESTS, "r", {"status": issued}, "status")
    with refused("immutable after PodCertificateRequest is issued"):
        signer.patch(REQUESTS, "r", {"status": outcome("Failed")}, "status")


def test_apply_to_a_request_owns_no_status(newest):
    space, whole = newest
    body = new_request(space, whole) | {"apiVersion": f"{GROUP}/v1", "kind": "PodCertificateRequest"}
    path, content_type = f"/apis/{GROUP}/v1/namespaces/default/podcertificaterequests/r", "application/apply-patch+yaml"
    response = space.api.cluster.request(
        "PATCH", f"{path}?fieldManager=a", body | {"status": outcome("Denied")}, content_type=content_type
    )
    assert response.status == 201, response.body
    assert [list(entry["fieldsV1"]) for entry in space.get(REQUESTS, "r")["metadata"]["managedFields"]] == [["f:spec"]]


def test_request_can_be_updated_in_either_version(start_cluster: StartCluster):
    cluster = start_cluster(nodes=1, kubernetes_version="1.37", runtime_config={f"{GROUP}/v1beta1": True})
    space, whole = spaces_of(cluster)
    beta = f"{GROUP}/v1beta1/podcertificaterequests"
    space.create(beta, new_request(space, whole))
    assert "pkixPublicKey" not in space.get(REQUESTS, "r")["spec"]
    for resource in (REQUESTS, beta):
        request = space.get(resource, "r")
        request["metadata"]["annotations"] = {"through": resource}
        assert space.update(resource, request)["spec"] == request["spec"]
