"""Tests for signing, approving and cleaning up CertificateSigningRequests."""

import base64
import ipaddress

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.x509.oid import ExtendedKeyUsageOID

from kubus.actors.controller_manager.auth.certificates.approver import (
    approve_request,
    build_access_review,
    is_own_serving_request,
    permissions_needed_for_approval,
)
from kubus.actors.controller_manager.auth.certificates.cleaner import reconcile as clean
from kubus.actors.controller_manager.auth.certificates.signer_controller import CertificateAuthority, reconcile
from kubus.actors.controller_manager.auth.certificates.signers import (
    API_CLIENT_SIGNER,
    KUBELET_CLIENT_SIGNER,
    KUBELET_SERVING_SIGNER,
    rejection_reason,
)
from kubus.actors.controller_manager.control_loop.actions import Delete, RequeueAfter
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.meta import rfc3339
from kubus.cluster.keys.kubelet_certificate import build_csr
from kubus.cluster.keys.pki import ensure_pki
from tests.actors.apiserver.certificates_of import new_key, request_pem, signing_request

NOW = 1_800_000_000.0
CLIENT, SERVING = ("digital signature", "client auth"), ("digital signature", "key encipherment", "server auth")
NODE, NODES = "system:node:w1", ("system:nodes",)
NAMES = (x509.DNSName("w1"), x509.IPAddress(ipaddress.ip_address("10.0.0.1")))
APPROVED = {"type": "Approved", "status": "True", "lastUpdateTime": rfc3339(NOW)}


@pytest.fixture(scope="module")
def authority(tmp_path_factory) -> CertificateAuthority:
    config = ClusterConfig(nodes={"m1": NodeConfig(roles=["apiserver"])})
    pki = ensure_pki(tmp_path_factory.mktemp("pki"), config)
    return CertificateAuthority(pki.ca_crt.read_bytes(), pki.ca_key.read_bytes())


def request(signer: str, pem: bytes, usages: tuple[str, ...] = CLIENT, *conditions: dict, **spec) -> dict:
    made = signing_request("x", signer, pem, usages, **spec)
    made["metadata"] |= {"uid": "u", "creationTimestamp": rfc3339(NOW)}
    return {**made, "status": {"conditions": list(conditions)} if conditions else {}}


@pytest.mark.parametrize(
    ("signer", "pem", "usages", "signed"),
    [
        (API_CLIENT_SIGNER, request_pem("jane", ("developers",)), CLIENT, True),
        (API_CLIENT_SIGNER, request_pem("jane"), ("server auth",), False),
        (API_CLIENT_SIGNER, request_pem("jane"), (*CLIENT, "cert sign"), False),
        (KUBELET_CLIENT_SIGNER, request_pem(NODE, NODES), CLIENT, True),
        (KUBELET_CLIENT_SIGNER, request_pem(NODE, NODES), (*CLIENT, "key encipherment"), True),
        (KUBELET_CLIENT_SIGNER, request_pem(NODE, NODES), SERVING, False),
        (KUBELET_CLIENT_SIGNER, request_pem("jane", NODES), CLIENT, False),
        (KUBELET_CLIENT_SIGNER, request_pem(NODE, ("system:nodes", "system:masters")), CLIENT, False),
        (KUBELET_CLIENT_SIGNER, request_pem(NODE, NODES, NAMES), CLIENT, False),
        (KUBELET_SERVING_SIGNER, request_pem(NODE, NODES, NAMES), SERVING, True),
        (KUBELET_SERVING_SIGNER, request_pem(NODE, NODES), SERVING, False),
        (KUBELET_SERVING_SIGNER, request_pem(NODE, NODES, (x509.RFC822Name("a@b.example"),)), SERVING, False),
    ],
)
def test_signers_accept_only_valid_requests(authority, signer, pem, usages, signed):
    csr = request(signer, pem, usages, APPROVED)
    assert (rejection_reason(csr) == "") is signed
    (write,) = reconcile(csr, authority, NOW)
    assert write.subresource == "status"
    status = write.obj["status"]
    if signed:
        assert "certificate" in status and len(status["conditions"]) == 1
    else:
        assert "certificate" not in status and status["conditions"][1]["type"] == "Failed"
    assert reconcile(write.obj, authority, NOW) == []


def test_unapproved_or_third_party_requests_are_not_signed(authority):
    pem = request_pem("jane")
    assert reconcile(request(API_CLIENT_SIGNER, pem), authority, NOW) == []
    assert (
        reconcile(request(API_CLIENT_SIGNER, pem, CLIENT, {"type": "Denied", "status": "True"}), authority, NOW) == []
    )
    assert reconcile(request("example.com/other", pem, CLIENT, APPROVED), authority, NOW) == []
    assert reconcile(request("kubernetes.io/legacy-unknown", pem, CLIENT, APPROVED), authority, NOW) == []


@pytest.mark.parametrize(("requested_s", "lifetime_s"), [(None, 365 * 86400), (3600, 3600), (10**9, 365 * 86400)])
def test_issued_certificate_matches_request(authority, requested_s, lifetime_s):
    key = new_key()
    spec = {} if requested_s is None else {"expirationSeconds": requested_s}
    csr = request(API_CLIENT_SIGNER, request_pem("jane", ("a", "b"), NAMES, key), CLIENT, APPROVED, **spec)
    made = x509.load_pem_x509_certificate(base64.b64decode(authority.issue(csr, NOW)))
    made.verify_directly_issued_by(authority._certificate)
    assert made.subject.rfc4514_string() == "O=b,O=a,CN=jane"
    assert made.public_key().public_bytes(
        serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    ) == key.public_key().public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    assert made.not_valid_after_utc.timestamp() == min(
        NOW + lifetime_s, authority._certificate.not_valid_after_utc.timestamp()
    )
    assert made.not_valid_before_utc.timestamp() <= NOW
    usages = made.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    assert list(usages) == [ExtendedKeyUsageOID.CLIENT_AUTH]
    assert not made.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    assert list(made.extensions.get_extension_for_class(x509.SubjectAlternativeName).value) == list(NAMES)


def test_client_auth_only_certificate_omits_key_usage(authority):
    """The Kubernetes documentation requests a user certificate this way. OpenSSL rejects an empty list."""
    csr = request(API_CLIENT_SIGNER, request_pem("jane"), ("client auth",), APPROVED)
    made = x509.load_pem_x509_certificate(base64.b64decode(authority.issue(csr, NOW)))
    with pytest.raises(x509.ExtensionNotFound):
        made.extensions.get_extension_for_class(x509.KeyUsage)


def test_only_kubelet_client_requests_are_auto_approved():
    pem = request_pem(NODE, NODES)
    own = request(KUBELET_CLIENT_SIGNER, pem, username=NODE, groups=["system:nodes"])
    assert permissions_needed_for_approval(own) == ["selfnodeclient", "nodeclient"]
    joining = request(KUBELET_CLIENT_SIGNER, pem, username="system:bootstrap:abcdef")
    assert permissions_needed_for_approval(joining) == ["nodeclient"]
    for other in (
        request(API_CLIENT_SIGNER, pem),
        request(KUBELET_SERVING_SIGNER, request_pem(NODE, NODES, NAMES), SERVING, username=NODE),
        request(KUBELET_CLIENT_SIGNER, request_pem("jane"), username="jane"),
        request(KUBELET_CLIENT_SIGNER, pem, CLIENT, APPROVED),
    ):
        assert permissions_needed_for_approval(other) == []
    review = build_access_review(own, "selfnodeclient")["spec"]
    assert (review["user"], review["groups"]) == (NODE, ["system:nodes"])
    assert review["resourceAttributes"]["subresource"] == "selfnodeclient"
    (write,) = approve_request(own, "selfnodeclient", NOW)
    assert write.subresource == "approval" and write.obj["status"]["conditions"][0]["reason"] == "AutoApproved"


@pytest.mark.parametrize(
    ("conditions", "certificate", "after_s"),
    [
        ((), "", 24 * 3600),
        ((APPROVED,), "", 24 * 3600),
        ((APPROVED,), "eA==", 3600),
        (({**APPROVED, "type": "Denied"},), "", 3600),
        ((APPROVED, {**APPROVED, "type": "Failed"}), "", 3600),
    ],
)
def test_finished_requests_are_deleted_after_retention(conditions, certificate, after_s):
    csr = request(API_CLIENT_SIGNER, request_pem("jane"), CLIENT, *conditions)
    csr["status"] = {"conditions": list(conditions), "certificate": certificate}
    (early,) = clean(csr, NOW + after_s - 5)
    assert isinstance(early, RequeueAfter) and 5 <= early.delay_s < 7
    (late,) = clean(csr, NOW + after_s)
    assert isinstance(late, Delete) and late.uid == "u"


def test_request_is_deleted_when_its_certificate_expires(authority):
    csr = request(API_CLIENT_SIGNER, request_pem("jane"), CLIENT, APPROVED, expirationSeconds=600)
    csr["status"]["certificate"] = authority.issue(csr, NOW)
    assert isinstance(clean(csr, NOW + 599)[0], RequeueAfter)
    assert isinstance(clean(csr, NOW + 600)[0], Delete)


@pytest.mark.parametrize(
    ("user", "names", "known"),
    [
        (NODE, ("w1", "10.0.0.1", "localhost", "127.0.0.1"), True),
        (NODE, ("w2",), True),  # of the same machine
        (NODE, ("w1", "m1"), False),
        (NODE, ("w1", "10.0.0.9"), False),
        ("system:node:w2", ("w2",), False),  # in another's name
    ],
)
def test_kubelet_serving_request_is_approved_for_own_names(authority, user, names, known):
    """A worker machine sends such a request when its certificate is about to expire."""
    nodes = {"m1": "10.0.0.9", "w1": "10.0.0.1", "w2": "10.0.0.1"}
    config = ClusterConfig(nodes={name: NodeConfig(roles=["kubelet"], address=at) for name, at in nodes.items()})
    built = build_csr("w1", names, new_key())
    csr = {**built, "metadata": {"name": "x"}, "spec": {**built["spec"], "username": user}, "status": {}}
    assert is_own_serving_request(csr, config) is known
    if known:
        (approved,) = approve_request(csr, "serving", NOW)
        (signed,) = reconcile(approved.obj, authority, NOW)
        made = x509.load_pem_x509_certificate(base64.b64decode(signed.obj["status"]["certificate"]))
        assert len(made.extensions.get_extension_for_class(x509.SubjectAlternativeName).value) == len(names)
        assert not is_own_serving_request(approved.obj, config)
