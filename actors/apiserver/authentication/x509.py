"""Maps a client certificate to a user. The common name (CN) is the user name, and each organization (O) is a group.

The TLS layer has already verified the chain against the cluster CA. A certificate without a CN has no identity,
and neither has one with an empty UID or with several.
"""

import hashlib
import ssl
from typing import Any

from kubus.actors.apiserver.authentication.identities import authenticated_identity
from kubus.actors.apiserver.request.call import Identity
from kubus.api import features

BACKDATE_S = 300  # the cluster's certificates are valid from this long before they are issued
UID_ATTRIBUTE = "1.3.6.1.4.1.57683.2"  # assigned to Kubernetes
CREDENTIAL_ID = "authentication.kubernetes.io/credential-id"


def identity_from_certificate(certificate: dict[str, Any] | None, der: bytes | None = None) -> Identity | None:
    """Return the identity in a verified peer certificate (in the format of `ssl.SSLSocket.getpeercert`), or None.

    If the DER encoding is given, its SHA-256 digest becomes the credential ID.
    """
    if not certificate:
        return None
    user, groups, uids = "", [], []
    for relative_name in certificate.get("subject", ()):
        for attribute, value in relative_name:
            if attribute == "commonName":
                user = value
            elif attribute == "organizationName":
                groups.append(value)
            elif attribute == UID_ATTRIBUTE and features.enabled("AllowParsingUserUIDFromCertAuth"):
                uids.append(value)
    if not user or len(uids) > 1 or "" in uids:
        return None
    extra = {CREDENTIAL_ID: [f"X509SHA256={hashlib.sha256(der).hexdigest()}"]} if der else {}
    return authenticated_identity(user, groups, "".join(uids), extra)


def issue_time_s(certificate: dict[str, Any] | None) -> float:
    """Return when a client certificate was issued, in seconds since the epoch, or 0 if there is no certificate."""
    return ssl.cert_time_to_seconds(certificate["notBefore"]) + BACKDATE_S if certificate else 0.0


def expiry_time_s(certificate: dict[str, Any]) -> float:
    """Return when a verified peer certificate expires, in seconds since the epoch."""
    return ssl.cert_time_to_seconds(certificate["notAfter"])
