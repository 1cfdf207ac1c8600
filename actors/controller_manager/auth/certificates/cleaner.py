"""Deletes finished CertificateSigningRequests after an hour, pending ones after a day.

A PodCertificateRequest is deleted after 15 minutes in any state. The periods match Kubernetes. Deleting a request
does not invalidate its certificate.
"""

import base64
import binascii
from typing import TYPE_CHECKING

from cryptography import x509

from kubus.actors.controller_manager.auth.certificates.signers import RESOURCE
from kubus.actors.controller_manager.control_loop.actions import Action, Delete, Failure, RequeueAfter
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.api.meta import parse_time
from kubus.runtime import cluster_time
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.certificates_v1 import CertificateSigningRequest, PodCertificateRequest

FINISHED_RETENTION_S = 3600.0  # retention after approval, denial or failure
PENDING_RETENTION_S = 24 * 3600.0
POD_REQUESTS = "podcertificaterequests.certificates.k8s.io"
POD_REQUEST_RETENTION_S = 15 * 60.0
TIMER_MARGIN_S = 1.0  # margin so that the deadline has passed when the timer fires


def deletion_time(csr: CertificateSigningRequest, offset_s: float = 0.0) -> float:
    """Return when the CertificateSigningRequest should be deleted, in seconds since the epoch.

    `offset_s` is how far cluster time is ahead of the real time in certificates and in conditions that kubectl writes.
    """
    status = csr.get("status") or {}
    created = parse_time(csr["metadata"]["creationTimestamp"])
    ends = [
        parse_time(one.get("lastUpdateTime") or one.get("lastTransitionTime") or csr["metadata"]["creationTimestamp"])
        for one in status.get("conditions") or ()
        if one.get("type") in ("Denied", "Failed") or (one.get("type") == "Approved" and status.get("certificate"))
    ]
    ends = [max(end, created) for end in ends] if offset_s else ends
    due = min(ends) + FINISHED_RETENTION_S if ends else created + PENDING_RETENTION_S
    return min(due, _certificate_expiry(status.get("certificate") or "") + offset_s)


def reconcile(csr: CertificateSigningRequest, now_s: float, offset_s: float = 0.0) -> list[Action]:
    wait_s = deletion_time(csr, offset_s) - now_s
    if wait_s > 0:
        return [RequeueAfter(wait_s + TIMER_MARGIN_S)]
    return [Delete.of(RESOURCE, csr)]


def _certificate_expiry(certificate: str) -> float:
    """Return the certificate's expiry time, or infinity if the certificate is missing or invalid."""
    try:
        pem = base64.b64decode(certificate)
        return x509.load_pem_x509_certificate(pem).not_valid_after_utc.timestamp() if pem else float("inf")
    except binascii.Error, ValueError:
        return float("inf")


class CsrCleanerController(Controller):
    name = "csrcleaner"
    workers = 1

    def register_watches(self) -> None:
        self.requests = self.watch(ResourceName["CertificateSigningRequest"](RESOURCE))

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        csr = self.requests.get(key)
        return [] if csr is None else reconcile(csr, self.clock.wall(), cluster_time.of_process().offset_s)


class PodCertificateRequestCleaner(Controller):
    name = "podcertificaterequestcleaner"
    workers = 1

    def register_watches(self) -> None:
        self.requests = self.watch(ResourceName["PodCertificateRequest"](POD_REQUESTS))

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        request: PodCertificateRequest | None = self.requests.get(key)
        if request is None:
            return []
        wait_s = parse_time(request["metadata"]["creationTimestamp"]) + POD_REQUEST_RETENTION_S - self.clock.wall()
        return [RequeueAfter(wait_s + TIMER_MARGIN_S)] if wait_s > 0 else [Delete.of(POD_REQUESTS, request)]
