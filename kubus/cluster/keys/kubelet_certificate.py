"""Renews the kubelet serving certificate of a worker machine, which has no CA key, and its copy of the CA.

As in Kubernetes, the machine submits a CertificateSigningRequest, which the controller manager approves and signs. The
request goes over the bus, which needs no certificate, so it works even after the old certificate has expired.
"""

import asyncio
import base64
import datetime
from collections.abc import Collection
from contextlib import closing
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from kubus.api.addresses import kubelet_names
from kubus.api.authorities import is_ca_due
from kubus.api.certificate_fields import extends_validity, is_same_ca
from kubus.api.client import ApiClient
from kubus.api.config import ClusterConfig
from kubus.api.errors import forbidden
from kubus.api.messages import CaCertificateRequest
from kubus.bus import BusError, Client, Directory
from kubus.bus.address import node_of
from kubus.cluster.client.identity import create_bus_client
from kubus.cluster.keys.pki import (
    CERTIFICATE_MODE,
    KEY_MODE,
    RENEW_BEFORE_DAYS,
    PkiError,
    alternative_names,
    private_key_pem,
)
from kubus.runtime.system.files import atomic_write

CERTIFICATE_FILE = "kubelet.pem"  # in DATA/pki: certificate and key
CA_FILE = "ca.crt"
CSR_RESOURCE = "certificatesigningrequests.certificates.k8s.io"
SIGNING_TIMEOUT_S = 60.0  # time allowed for the control plane to approve and sign
CA_TIMEOUT_S = 5.0  # for one API server, which only reads a file
POLL_INTERVAL_S = 0.2  # interval for polling the request


def due_files(pki: Path, now: datetime.datetime) -> set[str]:
    """Return the files that are not yet valid, or in the last third of their lifetime. Raises OSError or ValueError."""
    ca, own = (x509.load_pem_x509_certificate((pki / name).read_bytes()) for name in (CA_FILE, CERTIFICATE_FILE))
    names = {CA_FILE} if is_ca_due(ca, now) else set()
    if not own.not_valid_before_utc <= now < own.not_valid_after_utc - datetime.timedelta(days=RENEW_BEFORE_DAYS):
        names.add(CERTIFICATE_FILE)
    return names


async def renew(
    data_dir: Path, config: ClusterConfig, here: Collection[str], directory: Directory, files: Collection[str]
) -> None:
    """Request and store new certificates. Raises ApiError, BusError, PkiError, TimeoutError or OSError."""
    servers = directory.work_of_role("apiserver")
    with closing(create_bus_client(data_dir, config, here, "kubelet@here")) as client:
        if CERTIFICATE_FILE in files:
            key = ec.generate_private_key(ec.SECP256R1())
            request = build_csr(node_of(client.sender), kubelet_names(config, here), key)
            async with asyncio.timeout(SIGNING_TIMEOUT_S):
                certificate = await _request_certificate(ApiClient(client, servers), request)
            atomic_write(data_dir / "pki" / CERTIFICATE_FILE, certificate + private_key_pem(key), KEY_MODE)
        if CA_FILE in files:
            await _fetch_ca(client, servers, data_dir / "pki" / CA_FILE)


async def _fetch_ca(client: Client, servers: Collection[str], path: Path) -> None:
    """Store a renewed certificate of the same CA, if an API server has one. Raises PkiError if none responds."""
    own, failures = path.read_bytes(), []
    for server in servers:
        try:
            offered = (await client.request(server, CaCertificateRequest(), timeout_s=CA_TIMEOUT_S)).pem
        except BusError as error:
            failures.append(error.message)
            continue
        if is_same_ca(offered, own) and extends_validity(offered, own):
            atomic_write(path, offered, CERTIFICATE_MODE)
            return
    if len(failures) == len(servers):
        raise PkiError(f"{path} was not renewed: {'; '.join(failures)}. Copy it from a control-plane machine")


def build_csr(node: str, names: Collection[str], key: ec.EllipticCurvePrivateKey) -> dict[str, Any]:
    """Return the CertificateSigningRequest of a node's kubelet."""
    subject = x509.Name(
        [
            x509.NameAttribute(NameOID.ORGANIZATION_NAME, "system:nodes"),
            x509.NameAttribute(NameOID.COMMON_NAME, f"system:node:{node}"),
        ]
    )
    wanted = x509.SubjectAlternativeName(alternative_names(names))
    made = x509.CertificateSigningRequestBuilder().subject_name(subject).add_extension(wanted, critical=False)
    pem = made.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
    return {
        "apiVersion": "certificates.k8s.io/v1",
        "kind": "CertificateSigningRequest",
        "metadata": {"generateName": "csr-"},
        "spec": {
            "request": base64.b64encode(pem).decode(),
            "signerName": "kubernetes.io/kubelet-serving",
            "usages": ["digital signature", "server auth"],
        },
    }


async def _request_certificate(api: ApiClient, request: dict[str, Any]) -> bytes:
    made = await api.create(CSR_RESOURCE, request)
    while not (status := made.get("status") or {}).get("certificate"):
        for condition in status.get("conditions") or ():
            if condition["type"] in ("Denied", "Failed"):
                cause = condition.get("message") or condition.get("reason") or "no reason was given"
                raise forbidden(CSR_RESOURCE, made["metadata"]["name"], f"{condition['type']}: {cause}")
        await asyncio.sleep(POLL_INTERVAL_S)
        made = await api.get(CSR_RESOURCE, made["metadata"]["name"])
    return base64.b64decode(status["certificate"])
