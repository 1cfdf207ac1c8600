"""Renews the kubelet serving certificate of a worker machine, which has no CA key.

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
from kubus.api.client import ApiClient
from kubus.api.config import ClusterConfig
from kubus.api.errors import forbidden
from kubus.bus import Directory
from kubus.bus.address import node_of
from kubus.cluster.client.identity import create_bus_client
from kubus.cluster.keys.pki import KEY_MODE, RENEW_BEFORE_DAYS, alternative_names, private_key_pem
from kubus.runtime.system.files import atomic_write

CERTIFICATE_FILE = "kubelet.pem"  # in DATA/pki: certificate and key
CSR_RESOURCE = "certificatesigningrequests.certificates.k8s.io"
SIGNING_TIMEOUT_S = 60.0  # time allowed for the control plane to approve and sign
POLL_INTERVAL_S = 0.2  # interval for polling the request


def needs_renewal(pki: Path, now: datetime.datetime) -> bool:
    """Return whether at most a third of the certificate's lifetime remains. Raises OSError or ValueError."""
    end = x509.load_pem_x509_certificate((pki / CERTIFICATE_FILE).read_bytes()).not_valid_after_utc
    return end - now <= datetime.timedelta(days=RENEW_BEFORE_DAYS)


async def renew(data_dir: Path, config: ClusterConfig, here: Collection[str], directory: Directory) -> None:
    """Request and store a new certificate for this machine. Raises ApiError, BusError, TimeoutError or OSError."""
    with closing(create_bus_client(data_dir, config, here, "kubelet@here")) as client:
        api = ApiClient(client, directory.work_of_role("apiserver"))
        key = ec.generate_private_key(ec.SECP256R1())
        request = build_csr(node_of(client.sender), kubelet_names(config, here), key)
        async with asyncio.timeout(SIGNING_TIMEOUT_S):
            certificate = await _request_certificate(api, request)
    atomic_write(data_dir / "pki" / CERTIFICATE_FILE, certificate + private_key_pem(key), KEY_MODE)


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
