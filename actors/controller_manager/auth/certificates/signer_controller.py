"""The csrsigning controller, which signs approved requests for the built-in signers or marks them as failed.

A certificate contains only the request's subject, public key, subject alternative names and usages. It is valid for the
requested duration, but for at most one year and never longer than the cluster's CA certificate.
"""

import base64
import datetime
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, cast

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric.types import CertificateIssuerPrivateKeyTypes, CertificatePublicKeyTypes
from cryptography.x509.oid import ExtendedKeyUsageOID

from kubus.actors.controller_manager.auth.ca_controller import CaController
from kubus.actors.controller_manager.auth.certificates.signers import (
    RESOURCE,
    SIGNERS,
    MalformedRequestError,
    alternative_names,
    has_condition,
    parse_certificate_request,
    rejection_reason,
    status_with_condition,
)
from kubus.actors.controller_manager.control_loop.actions import Action, Failure, Update
from kubus.runtime import cluster_time
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.certificates_v1 import CertificateSigningRequest, CertificateSigningRequestSpec

MAX_LIFETIME_S = 365 * 24 * 3600  # Kubernetes' --cluster-signing-duration
MIN_LIFETIME_S = 600
BACKDATE_S = 300  # tolerates clients whose clock is behind

_EXTENDED_KEY_USAGES = {"client auth": ExtendedKeyUsageOID.CLIENT_AUTH, "server auth": ExtendedKeyUsageOID.SERVER_AUTH}


class CertificateAuthority:
    def __init__(self, certificate_pem: bytes, key_pem: bytes) -> None:
        self._certificate = x509.load_pem_x509_certificate(certificate_pem)
        self._key = cast(CertificateIssuerPrivateKeyTypes, serialization.load_pem_private_key(key_pem, password=None))

    def issue(self, csr: CertificateSigningRequest, now_s: float) -> str:
        """Return a base64-encoded PEM certificate for the request. Raises MalformedRequestError if it is malformed."""
        spec, request = csr["spec"], parse_certificate_request(csr)
        usages = set(spec.get("usages") or ())
        real_s = (
            now_s - cluster_time.of_process().offset_s
        )  # TLS libraries check certificates against the machine's clock
        now = datetime.datetime.fromtimestamp(int(real_s), datetime.UTC)
        start = max(now - datetime.timedelta(seconds=BACKDATE_S), self._certificate.not_valid_before_utc)
        end = min(
            now + datetime.timedelta(seconds=_certificate_lifetime_s(spec)), self._certificate.not_valid_after_utc
        )
        builder = (
            x509.CertificateBuilder()
            .subject_name(request.subject)
            .issuer_name(self._certificate.subject)
            .public_key(cast(CertificatePublicKeyTypes, request.public_key()))
            .serial_number(x509.random_serial_number())
            .not_valid_before(start)
            .not_valid_after(end)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(
                x509.ExtendedKeyUsage([_EXTENDED_KEY_USAGES[u] for u in sorted(usages & _EXTENDED_KEY_USAGES.keys())]),
                False,
            )
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()), critical=False)
        )
        if usages & {"digital signature", "key encipherment"}:  # OpenSSL rejects an empty key usage extension
            builder = builder.add_extension(_key_usage(usages), critical=True)
        names = alternative_names(request)
        if names:
            builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
        certificate = builder.sign(self._key, hashes.SHA256())
        return base64.b64encode(certificate.public_bytes(serialization.Encoding.PEM)).decode()


def _certificate_lifetime_s(spec: CertificateSigningRequestSpec) -> int:
    wanted = spec.get("expirationSeconds")
    return MAX_LIFETIME_S if wanted is None else max(MIN_LIFETIME_S, min(MAX_LIFETIME_S, wanted))


def _key_usage(usages: set[str]) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature="digital signature" in usages, key_encipherment="key encipherment" in usages,
        content_commitment=False, data_encipherment=False, key_agreement=False, key_cert_sign=False, crl_sign=False,
        encipher_only=False, decipher_only=False,
    )  # fmt: skip


def reconcile(csr: CertificateSigningRequest, authority: CertificateAuthority, now_s: float) -> list[Action]:
    """Return a status update that adds either the certificate or a Failed condition to an approved request."""
    status = csr.get("status") or {}
    if csr["spec"].get("signerName") not in SIGNERS or status.get("certificate"):
        return []
    if not has_condition(csr, ("Approved",)) or has_condition(csr, ("Denied", "Failed")):
        return []
    try:
        reason = rejection_reason(csr)
    except MalformedRequestError as error:
        reason = str(error)
    if reason:
        new_status = status_with_condition(csr, "Failed", "SignerValidationFailure", reason, now_s)
    else:
        new_status = {**status, "certificate": authority.issue(csr, now_s)}
    return [Update(RESOURCE, {**csr, "status": new_status}, subresource="status")]


class CsrSigningController(CaController):
    name = "csrsigning"
    workers = 2

    def register_watches(self) -> None:
        self.requests = self.watch(ResourceName["CertificateSigningRequest"](RESOURCE))

    def keys_affected_by_ca(self) -> Iterable[str]:
        return self.requests.keys()

    async def on_caches_synced(self) -> None:
        self._key_pem = (Path(self.context.data_dir) / "pki" / "ca.key").read_bytes()

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        csr = self.requests.get(key)
        if csr is None:
            return []
        return reconcile(csr, CertificateAuthority(self.ca.content, self._key_pem), self.clock.wall())
