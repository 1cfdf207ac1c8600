"""Which Secrets and ConfigMaps a fork rewrites, and which it reports.

tests/containers/e2e/test_fork.py tries the credentials.
"""

import base64

import msgspec
import pytest

from kubus.api.cluster_dns import OWNER, OWNER_LABEL
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.cluster.fork.credentials import ACCOUNT_TOKEN_ISSUER, ACCOUNT_TOKEN_TYPE, Issuer, rewrite_objects
from kubus.cluster.keys.pki import ensure_pki

pytestmark = pytest.mark.processes

CLAIMS = {"iss": ACCOUNT_TOKEN_ISSUER, "sub": "system:serviceaccount:default:robot"}


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    """Provide the key files of the original, of the copy and of an unrelated cluster."""
    config = ClusterConfig(nodes={"m1": NodeConfig(roles=["state", "apiserver"])})
    directories = [ensure_pki(tmp_path_factory.mktemp("keys"), config).directory for _ in range(3)]
    return [{f"pki/{path.name}": path.read_bytes() for path in directory.iterdir()} for directory in directories]


def fork_secret(files, content: bytes, secret_type="Opaque"):
    """Return the content of a Secret in the copy, and the warnings."""
    metadata, data = {"namespace": "default", "name": "mine"}, {"token": base64.b64encode(content).decode()}
    values = {b"key": msgspec.json.encode({"kind": "Secret", "metadata": metadata, "type": secret_type, "data": data})}
    changed, warnings = rewrite_objects(values, Issuer(files[0]), Issuer(files[1]))
    return base64.b64decode(msgspec.json.decode((values | changed)[b"key"])["data"]["token"]), warnings


def credentials_of(cluster_files):
    token = Issuer(cluster_files).token_keys.sign(CLAIMS).encode()
    kubeconfig = b"certificate-authority-data: " + base64.b64encode(cluster_files["pki/ca.crt"])
    return [b"token: " + token, kubeconfig, cluster_files["pki/admin.crt"], cluster_files["pki/ca.crt"]]


def test_only_a_token_that_the_original_signed_is_issued_again(files):
    original, copy, unrelated = (Issuer(cluster_files).token_keys for cluster_files in files)
    token, warnings = fork_secret(files, original.sign(CLAIMS).encode(), ACCOUNT_TOKEN_TYPE)
    assert (copy.claims_of(token.decode()), warnings) == (CLAIMS, [])
    for invalid in (unrelated.sign(CLAIMS).encode(), b"\xff", b"eyJa.b.c"):
        assert fork_secret(files, invalid, ACCOUNT_TOKEN_TYPE) == (invalid, [])


def test_credentials_that_the_user_stored_are_kept_and_reported(files):
    warning = "Secret default/mine contains a certificate or token of the original, which is not valid in the copy"
    for content in credentials_of(files[0]):
        assert fork_secret(files, content) == (content, [warning])
    for content in (*credentials_of(files[2]), b"-----BEGIN CERTIFICATE-----\nAA\n-----END CERTIFICATE-----"):
        assert fork_secret(files, content) == (content, [])


@pytest.mark.parametrize(("labels", "count"), [({OWNER_LABEL: OWNER}, 0), ({}, 1)])
def test_cluster_info_is_reported_only_if_the_copy_does_not_write_it_again(files, labels, count):
    metadata = {"name": "cluster-info", "namespace": "kube-public", "labels": labels}
    info = {"kind": "ConfigMap", "metadata": metadata, "data": {"kubeconfig": credentials_of(files[0])[1].decode()}}
    stored = {b"/registry/configmaps/kube-public/cluster-info": msgspec.json.encode(info)}
    assert len(rewrite_objects(stored, Issuer(files[0]), Issuer(files[1]))[1]) == count
