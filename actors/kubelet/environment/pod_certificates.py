"""Obtains and renews the keys and certificates of podCertificate volume sources (KEP-4317).

Each certificate has a new key, which never leaves the node. The Pod waits for its first certificate, and keeps the
current one during a renewal. A denied or failed request is final. Keys are held only in memory and in the volume, so a
restarted kubelet requests new certificates.
"""

import asyncio
import base64
import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import orjson

from kubus.actors.kubelet.environment.downward import ConfigError
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.resources import NODES, POD_CERTIFICATE_REQUESTS, SERVICE_ACCOUNTS
from kubus.api import features
from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import Object, parse_time
from kubus.api.pem import normalized_certificates
from kubus.bus import BusError
from kubus.runtime import cluster_time, environment
from kubus.runtime.clock import Clock
from kubus.runtime.informer import Informer
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

    from kubus.api_types.certificates_v1 import (
        PodCertificateRequest,
        PodCertificateRequestSpec,
        PodCertificateRequestStatus,
    )
    from kubus.api_types.core_v1 import Node, Pod, PodCertificateProjection, ServiceAccount
    from kubus.api_types.meta_v1 import ObjectMeta, OwnerReference


# A request without an outcome is replaced after this time, because it may have been deleted.
REQUEST_TIMEOUT_S = 600.0
NOT_ISSUED = "credential bundle is not issued yet"


@dataclass(slots=True)
class _Credential:
    """The state of one volume source. Its times are real, like those in certificates."""

    issued: tuple[bytes, bytes] | None = None  # the key and the chain, as PEM
    expires_s: float = 0.0
    request_at_s: float = 0.0  # when to send the next request
    since_s: float = 0.0  # when the last request was sent, or its certificate became valid if that is earlier
    request_name: str = ""
    next_key: tuple[bytes, bytes] | None = None  # the key as PEM, and its PKCS#10 request as DER
    error: str = NOT_ISSUED


class PodCertificates:
    def __init__(
        self,
        node: str,
        api: ApiClient,
        spawn: Callable[[Any, str], object],
        on_change: Callable[[str], None],
        log: FilteringBoundLogger,
        clock: Clock,
    ) -> None:
        """`on_change` is called with a Pod's UID when one of its requests has an outcome."""
        self._node, self._api, self._spawn, self._on_change = node, api, spawn, on_change
        self._log, self._clock = log, clock
        self._is_watching = False
        self._by_pod: dict[str, dict[bytes, _Credential]] = {}

    async def acquire(self, pod: Pod, sources: Iterable[PodCertificateProjection]) -> None:
        """Send the requests that are due, without waiting for the signer. `get` reports failures."""
        for source in sources:
            credential = self._by_pod.setdefault(pods.uid(pod), {}).setdefault(_source_key(source), _Credential())
            now_s = self._real_time_s()
            if now_s < credential.since_s and credential.request_at_s < math.inf:  # the clock was set back
                credential.request_at_s = now_s
            if credential.request_at_s <= now_s:
                credential.since_s = now_s
                try:
                    await self._request(pod, source, credential)
                except (ApiError, BusError) as error:
                    credential.error = f"while creating PodCertificateRequest: {error}"
                    self._log.warning("could not request a Pod certificate", pod=pods.key(pod), error=str(error))

    def get(self, pod: Pod, source: PodCertificateProjection) -> tuple[bytes, bytes]:
        """Return the private key and the certificate chain. Raises ConfigError if there is no valid certificate."""
        credential = self._by_pod[pods.uid(pod)][_source_key(source)]
        if credential.issued is None or credential.expires_s <= self._real_time_s():
            raise ConfigError(credential.error)
        return credential.issued

    def next_refresh_time_s(self, uid: str) -> float | None:
        due_s = min((credential.request_at_s for credential in self._by_pod.get(uid, {}).values()), default=math.inf)
        return None if due_s == math.inf else due_s + cluster_time.of_process().offset_s

    def release(self, uid: str) -> None:
        self._by_pod.pop(uid, None)

    def _real_time_s(self) -> float:
        return self._clock.wall() - cluster_time.of_process().offset_s

    async def _request(self, pod: Pod, source: PodCertificateProjection, credential: _Credential) -> None:
        self._watch_requests()
        account = await self._api.get(
            SERVICE_ACCOUNTS, pod["spec"].get("serviceAccountName") or "default", pods.namespace(pod)
        )
        node = await self._api.get(NODES, self._node)
        # From here on, the outcome of an earlier request is ignored.
        name = credential.request_name = f"req-{environment.random_hex(8)}"
        credential.next_key = credential.next_key or await asyncio.to_thread(generate_key, source["keyType"])
        request = _build_request(name, source, credential.next_key[1], pod, account, node)
        if features.enabled("PodCertificateStubRequests"):
            await self._api.create(_resource(), request)
        else:
            earlier = await asyncio.to_thread(_with_proof_of_possession, request, credential.next_key[0])
            await self._api.create(_resource().name, earlier)
        if credential.request_name:  # the outcome can arrive before the response
            credential.request_at_s, credential.error = self._real_time_s() + REQUEST_TIMEOUT_S, NOT_ISSUED

    def _watch_requests(self) -> None:
        if not self._is_watching:
            self._is_watching = True
            source = self._api.source(_resource(), field_selector=f"spec.nodeName={self._node}")
            informer = Informer(source, name=POD_CERTIFICATE_REQUESTS.name, log=self._log, clock=self._clock)
            informer.on_change(self._on_request_changed)
            self._spawn(informer.run(), informer.name)

    def _on_request_changed(
        self, key: str, old: PodCertificateRequest | None, new: PodCertificateRequest | None
    ) -> None:
        if new is None or not (new.get("status") or {}).get("conditions"):
            return
        uid = new["spec"]["podUID"]
        for credential in self._by_pod.get(uid, {}).values():
            if credential.request_name == new["metadata"]["name"]:
                _record_outcome(credential, new["status"])
                self._on_change(uid)


def _version() -> str:
    """Return the version in which signers see the requests. If it is disabled, a Pod reports that its request fails."""
    return "v1" if features.current().serves("certificates.k8s.io/v1", "podcertificaterequests") else "v1beta1"


def _resource() -> ResourceName[PodCertificateRequest]:
    return ResourceName(f"{POD_CERTIFICATE_REQUESTS.name}/{_version()}")


def generate_key(key_type: str) -> tuple[bytes, bytes]:
    """Return a private key as PKCS#8 PEM, and an empty PKCS#10 request that proves its possession."""
    from cryptography import x509  # few kubelets need it
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    curves = {"ECDSAP256": ec.SECP256R1(), "ECDSAP384": ec.SECP384R1(), "ECDSAP521": ec.SECP521R1()}
    key: ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey | rsa.RSAPrivateKey
    if key_type in curves:
        key = ec.generate_private_key(curves[key_type])
    elif key_type == "ED25519":
        key = ed25519.Ed25519PrivateKey.generate()
    else:
        key = rsa.generate_private_key(65537, int(key_type.removeprefix("RSA")))
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    request = builder.sign(key, None if key_type == "ED25519" else hashes.SHA256())
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()), request.public_bytes(Encoding.DER)


def _build_request(
    name: str, source: PodCertificateProjection, stub: bytes, pod: Pod, account: ServiceAccount, node: Node
) -> PodCertificateRequest:
    spec: PodCertificateRequestSpec = {
        "signerName": source["signerName"],
        "stubPKCS10Request": base64.b64encode(stub).decode(),
        "podName": pod["metadata"]["name"],
        "podUID": pod["metadata"]["uid"],
        "serviceAccountName": account["metadata"]["name"],
        "serviceAccountUID": account["metadata"]["uid"],
        "nodeName": node["metadata"]["name"],
        "nodeUID": node["metadata"]["uid"],
    }
    if "maxExpirationSeconds" in source:
        spec["maxExpirationSeconds"] = source["maxExpirationSeconds"]
    if "userAnnotations" in source:
        spec["unverifiedUserAnnotations"] = source["userAnnotations"]
    owner: OwnerReference = {"apiVersion": "v1", "kind": "Pod", "name": pods.name(pod), "uid": pods.uid(pod)}
    metadata: ObjectMeta = {"name": name, "namespace": pods.namespace(pod), "ownerReferences": [owner]}
    api_version = f"certificates.k8s.io/{_version()}"
    return {"apiVersion": api_version, "kind": "PodCertificateRequest", "metadata": metadata, "spec": spec}


def _with_proof_of_possession(request: PodCertificateRequest, private_key: bytes) -> Object:
    """Return a request in its first beta form, which has a public key and a signature of the Pod's UID."""
    from cryptography.hazmat.primitives import hashes, serialization
    from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa

    key = serialization.load_pem_private_key(private_key, None)
    uid, sha256 = request["spec"]["podUID"].encode(), hashes.SHA256()
    if isinstance(key, rsa.RSAPrivateKey):
        proof = key.sign(uid, padding.PSS(padding.MGF1(sha256), padding.PSS.MAX_LENGTH), sha256)
    elif isinstance(key, ec.EllipticCurvePrivateKey):
        proof = key.sign(uid, ec.ECDSA(sha256))
    else:
        assert isinstance(key, ed25519.Ed25519PrivateKey), "`generate_key` creates no other type"
        proof = key.sign(uid)
    public = key.public_key().public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    spec = {name: value for name, value in request["spec"].items() if name != "stubPKCS10Request"}
    spec |= {"pkixPublicKey": base64.b64encode(public).decode(), "proofOfPossession": base64.b64encode(proof).decode()}
    return {**request, "spec": spec}


def _record_outcome(credential: _Credential, status: PodCertificateRequestStatus) -> None:
    outcome = status["conditions"][0]
    assert credential.next_key is not None, "a request is created after its key"
    if outcome["type"] == "Issued":
        credential.issued = credential.next_key[0], b"".join(normalized_certificates(status["certificateChain"]))
        credential.request_at_s, credential.expires_s = (
            parse_time(status["beginRefreshAt"]),
            parse_time(status["notAfter"]),
        )
        credential.since_s = min(credential.since_s, parse_time(status["notBefore"]))
    else:
        explanation = f'reason="{outcome["reason"]}" message="{outcome.get("message", "")}"'
        credential.error = f"PodCertificateRequest was permanently {outcome['type'].lower()}: {explanation}"
        credential.issued, credential.request_at_s = None, math.inf
    credential.request_name, credential.next_key = "", None


def _source_key(source: PodCertificateProjection) -> bytes:
    return orjson.dumps(source, option=orjson.OPT_SORT_KEYS)
