"""Issues and verifies ServiceAccount tokens, and authenticates tokens from a static token file.

A ServiceAccount token is a JWT bound to the account's UID and optionally to a Pod, Secret or Node. The signature is
verified once. The account and the bound object are looked up in the watch cache on every request, so deleting them
invalidates the token.
"""

import csv
import hmac
import io
import math
from collections import OrderedDict
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import jwt

from kubus.actors.apiserver.authentication.identities import authenticated_identity
from kubus.actors.apiserver.request.call import AUTHENTICATED, Identity
from kubus.actors.apiserver.resources.prepare import new_uid
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.api.meta import Object, parse_time
from kubus.api.token_keys import TokenKeys, algorithm_of
from kubus.path_checks import path_exists
from kubus.runtime import cluster_time
from kubus.runtime.clock import Clock
from kubus.runtime.user_files.files import UserFileError, log_warning, read_text

MIN_LIFETIME_S = 600  # Kubernetes' minimum
MAX_LIFETIME_S = 1 << 32
VERIFIED_TOKEN_CACHE_SIZE = 4096  # cache size; about 1 KB each
MAX_TOKEN_BYTES = 16 << 10  # longer tokens are rejected
LEEWAY_S = 10  # allowed clock skew for the not-before time
EXTENDED_LIFETIME_S = 3607  # the lifetime that identifies a Pod's default token
EXTENDED_VALIDITY_S = 365 * 24 * 3600
DELETED_GRACE_S = 60  # how long tokens stay valid after the deletionTimestamp of a bound object
PRIVATE_CLAIMS = "kubernetes.io"


@dataclass(frozen=True, slots=True)
class VerifiedToken:
    """The identity, expiry, audiences and bound objects of a token with a valid signature."""

    identity: Identity
    expires: float
    audiences: tuple[str, ...]
    bound: tuple[tuple[bytes, str], ...]  # (storage key, UID) of each object that must still exist


class ServiceAccountTokens:
    """The signer and verifier of ServiceAccount tokens. `issuer` is also the default audience."""

    def __init__(
        self,
        private_key: bytes,
        public_key: bytes,
        domain: str,
        cache: WatchCache,
        clock: Clock,
        extends: bool = True,
        *,
        issuer: str = "",
        audiences: Sequence[str] = (),
    ) -> None:
        """Load the signing keys. If `extends` is true, Pod tokens stay valid beyond their requested lifetime."""
        self.keys = TokenKeys(private_key, public_key)
        self.issuer = issuer or f"https://kubernetes.default.svc.{domain}"
        self.audiences: tuple[str, ...] = tuple(audiences) or (self.issuer, "kubernetes.default.svc", "api")
        self.default_audiences = list(audiences) or [self.issuer]
        self._cache = cache
        self._clock = clock
        self._extends = extends
        self._verified: OrderedDict[str, VerifiedToken] = OrderedDict()
        self._uids: dict[bytes, tuple[Entry, str, float]] = {}  # storage key -> (cache entry, UID, valid until)

    def issue(
        self,
        account: Object,
        audiences: Sequence[str],
        lifetime_s: int,
        bound: Object | None = None,
        node: dict[str, str] | None = None,
    ) -> tuple[str, int]:
        """Return a new ServiceAccount token and its expiry time in seconds since the epoch.

        The default token of a Pod, which has the lifetime EXTENDED_LIFETIME_S and the API server as its audience, is
        valid for a year. The returned expiry time is only recorded in its `warnafter` claim, so clients that never
        reload their token keep working.
        """
        now = int(self._clock.wall())
        metadata = account["metadata"]
        private: Object = {
            "namespace": metadata["namespace"],
            "serviceaccount": {"name": metadata["name"], "uid": metadata["uid"]},
        }
        if bound:
            private[bound["kind"].lower()] = {"name": bound["name"], "uid": bound["uid"]}
        if node:
            private["node"] = node
        ends = now + lifetime_s
        is_bound_to_pod = bound is not None and bound.get("kind") == "Pod"
        is_default = self._extends and lifetime_s == EXTENDED_LIFETIME_S and is_bound_to_pod
        if is_default and set(audiences or self.audiences) & set(self.audiences):
            private["warnafter"], ends = ends, now + EXTENDED_VALIDITY_S
        claims = {
            "aud": list(audiences) or self.default_audiences,
            "exp": ends,
            "iat": now,
            "iss": self.issuer,
            "jti": new_uid(),
            PRIVATE_CLAIMS: private,
            "nbf": now,
            "sub": f"system:serviceaccount:{metadata['namespace']}:{metadata['name']}",
        }
        return self.keys.sign(claims), now + lifetime_s

    def authenticate(self, token: str, audiences: Sequence[str] = ()) -> Identity | None:
        """Return the token's identity, or None if it is invalid or not intended for any of `audiences`."""
        verified = self.verify_token(token)
        if verified is None:
            return None
        wanted = audiences or self.audiences
        for audience in verified.audiences:
            if audience in wanted:
                return verified.identity
        return None

    def verify_token(self, token: str) -> VerifiedToken | None:
        """Return the token's verified claims, or None if it is invalid or expired or a bound object is gone."""
        known = self._verified.get(token)
        if known is None:
            known = self._verify_signature(token)
            if known is None:
                return None
            self._verified[token] = known
            if len(self._verified) > VERIFIED_TOKEN_CACHE_SIZE:
                self._verified.popitem(last=False)
        is_good = known.expires > self._clock.wall()
        for key, uid in known.bound:
            is_good = is_good and self._bound_object_exists(key, uid)
        if not is_good:
            self._verified.pop(token, None)
            return None
        return known

    def reload_keys(self, private_key: bytes, public_key: bytes) -> None:
        """Replace the token signing keys. Raises ValueError and keeps the old keys if the new ones are invalid."""
        self.keys = TokenKeys(private_key, public_key)
        self._verified.clear()

    def json_web_key_set(self) -> Object:
        """Return the JSON Web Key Set that other services use to verify these tokens."""
        keys = []
        for key_id, key in self.keys.verifying.items():
            algorithm = algorithm_of(key)
            parameters = jwt.get_algorithm_by_name(algorithm).to_jwk(key, as_dict=True)
            parameters.pop("key_ops", None)  # RFC 7517 advises against it beside `use`
            keys.append({"use": "sig", "kid": key_id, "alg": algorithm, **parameters})
        return {"keys": keys}

    def _verify_signature(self, token: str) -> VerifiedToken | None:
        if len(token) > MAX_TOKEN_BYTES or token.count(".") != 2:  # static and bootstrap tokens also get here
            return None
        try:
            claims = self.keys.claims_of(
                token,
                issuer=self.issuer,
                leeway=LEEWAY_S + cluster_time.of_process().offset_s,  # PyJWT compares `nbf` with the machine's clock
                options={"require": ["exp", "iat", "iss", "sub"], "verify_aud": False, "verify_exp": False},
            )
            return _parse_claims(claims)
        except jwt.PyJWTError, KeyError, TypeError, AttributeError, ValueError:
            return None

    def _bound_object_exists(self, key: bytes, uid: str) -> bool:
        cache = self._cache.for_key(key)
        entry = cache.entries.get(key) if cache is not None else None
        if entry is None:
            return False
        known = self._uids.get(key)
        if known is None or known[0] is not entry:
            if len(self._uids) > VERIFIED_TOKEN_CACHE_SIZE:
                self._uids.clear()
            known = self._uids[key] = (entry, *_uid_and_token_validity_end(entry.content()["metadata"]))
        return known[1] == uid and known[2] > self._clock.wall()


def _uid_and_token_validity_end(metadata: Object) -> tuple[str, float]:
    deleted = metadata.get("deletionTimestamp")
    return metadata.get("uid", ""), parse_time(deleted) + DELETED_GRACE_S if deleted else math.inf


def _parse_claims(claims: Object) -> VerifiedToken:
    """Parse the claims of a ServiceAccount token. Raises KeyError or TypeError if they have a different structure."""
    private = claims[PRIVATE_CLAIMS]
    namespace, account = private["namespace"], private["serviceaccount"]
    bound = [(f"/registry/serviceaccounts/{namespace}/{account['name']}".encode(), account["uid"])]
    extra = {"authentication.kubernetes.io/credential-id": [f"JTI={claims['jti']}"]} if claims.get("jti") else {}
    for kind in ("pod", "secret"):
        if kind in private:
            bound.append((f"/registry/{kind}s/{namespace}/{private[kind]['name']}".encode(), private[kind]["uid"]))
    if "pod" in private:
        extra["authentication.kubernetes.io/pod-name"] = [private["pod"]["name"]]
        extra["authentication.kubernetes.io/pod-uid"] = [private["pod"]["uid"]]
    elif "node" in private:
        bound.append((f"/registry/nodes/{private['node']['name']}".encode(), private["node"]["uid"]))
    if "node" in private:
        extra["authentication.kubernetes.io/node-name"] = [private["node"]["name"]]
        if private["node"].get("uid"):
            extra["authentication.kubernetes.io/node-uid"] = [private["node"]["uid"]]
    groups = ("system:serviceaccounts", f"system:serviceaccounts:{namespace}", AUTHENTICATED)
    identity = Identity(claims["sub"], groups, account["uid"], extra)
    audiences = claims.get("aud") or []
    meant = (audiences,) if isinstance(audiences, str) else tuple(audiences)
    return VerifiedToken(identity, float(claims["exp"]), meant, tuple(bound))


class StaticTokenAuthenticator:
    """The tokens in a Kubernetes static token file, which has one `token,user,uid,"group1,group2"` per line."""

    def __init__(self, path: Path | None) -> None:
        self._identities: dict[str, Identity] = {}
        if path is None or not path_exists(path):
            return
        rows = csv.reader(io.StringIO(read_text(path)))
        try:
            for row in rows:
                if any(column.strip() for column in row) and not row[0].startswith("#"):
                    self._add_token(row, f"{path}, line {rows.line_num}")
        except csv.Error as error:
            raise UserFileError(f"{path}, line {rows.line_num}", str(error)) from error

    def _add_token(self, row: list[str], location: str) -> None:
        if len(row) < 3 or not row[0] or not row[1]:
            raise UserFileError(location, "expected token,user,uid[,groups]")
        if row[0] in self._identities:
            log_warning(f"{location}: the token is given twice; its earlier line is ignored")
        if any(row[4:]):
            log_warning(f'{location}: columns after the fourth are ignored; write several groups as "group1,group2"')
        groups = tuple(g for g in (row[3].split(",") if len(row) > 3 else ()) if g)
        self._identities[row[0]] = authenticated_identity(row[1], groups, row[2])

    def authenticate(self, token: str) -> Identity | None:
        found = None
        for known, identity in self._identities.items():
            if hmac.compare_digest(known.encode(), token.encode()):
                found = identity
        return found
