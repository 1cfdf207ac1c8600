"""The serviceaccount-token controller, which populates Secrets of type kubernetes.io/service-account-token.

The Secret names its ServiceAccount in an annotation. It receives a non-expiring token, the namespace and the cluster CA
certificate. It is deleted if the ServiceAccount is deleted or recreated with a different UID.
"""

import base64
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.auth.ca_controller import CaController
from kubus.actors.controller_manager.control_loop.actions import Action, ConfirmAbsent, Delete, Failure, Update
from kubus.api.meta import is_terminating, key_of
from kubus.api.token_keys import TokenKeys
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Secret, ServiceAccount

TokenSigner = Callable[[dict[str, str]], str]  # claims -> token

SECRET_TYPE = "kubernetes.io/service-account-token"
ACCOUNT_NAME_ANNOTATION = "kubernetes.io/service-account.name"
ACCOUNT_UID_ANNOTATION = "kubernetes.io/service-account.uid"
ISSUER = "kubernetes/serviceaccount"
JWT_CLAIM_PREFIX = "kubernetes.io/serviceaccount/"
_BY_ACCOUNT = "by-account"


def reconcile(secret: Secret, account: ServiceAccount | None, authority: bytes, sign: TokenSigner) -> list[Action]:
    """Return the actions that populate a token Secret, or delete it if its ServiceAccount is gone."""
    metadata = secret["metadata"]
    annotations = metadata.get("annotations") or {}
    name = annotations.get(ACCOUNT_NAME_ANNOTATION, "")
    if is_terminating(secret) or not name:
        return []
    wanted_uid = annotations.get(ACCOUNT_UID_ANNOTATION, "")
    if account is None or (wanted_uid and wanted_uid != account["metadata"]["uid"]):
        confirm_absent = ConfirmAbsent("serviceaccounts", metadata["namespace"], name, wanted_uid or None)
        return [confirm_absent, Delete.of("secrets", secret)]
    uid = account["metadata"]["uid"]
    data = dict(secret.get("data") or {})
    data["ca.crt"] = base64.b64encode(authority).decode()
    data["namespace"] = base64.b64encode(metadata["namespace"].encode()).decode()
    if not data.get("token"):
        data["token"] = base64.b64encode(sign(build_jwt_claims(secret, name, uid)).encode()).decode()
    if data == secret.get("data") and wanted_uid == uid:
        return []
    new_metadata = {**metadata, "annotations": {**annotations, ACCOUNT_UID_ANNOTATION: uid}}
    return [Update("secrets", {**secret, "metadata": new_metadata, "data": data})]


def build_jwt_claims(secret: Secret, account: str, uid: str) -> dict[str, str]:
    namespace = secret["metadata"]["namespace"]
    return {
        "iss": ISSUER,
        JWT_CLAIM_PREFIX + "namespace": namespace,
        JWT_CLAIM_PREFIX + "secret.name": secret["metadata"]["name"],
        JWT_CLAIM_PREFIX + "service-account.name": account,
        JWT_CLAIM_PREFIX + "service-account.uid": uid,
        "sub": f"system:serviceaccount:{namespace}:{account}",
    }


def service_account_key(secret: Secret) -> str:
    """Return the cache key of the ServiceAccount that the Secret refers to."""
    name = (secret["metadata"].get("annotations") or {}).get(ACCOUNT_NAME_ANNOTATION, "")
    return f"{secret['metadata']['namespace']}/{name}"


class ServiceAccountTokenController(CaController):
    name = "serviceaccount-token"
    workers = 2

    def register_watches(self) -> None:
        self.secrets = self.watch(ResourceName["Secret"]("secrets"), field_selector=f"type={SECRET_TYPE}")
        self.caches.index(self.secrets, _BY_ACCOUNT, lambda secret: (service_account_key(secret),))
        self.accounts = self.watch(ResourceName["ServiceAccount"]("serviceaccounts"), self._keys_affected_by_account)

    def keys_affected_by_ca(self) -> Iterable[str]:
        return self.secrets.keys()

    async def on_caches_synced(self) -> None:
        self._pki = Path(self.context.data_dir) / "pki"

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        secret = self.secrets.get(key)
        if secret is None:
            return []
        return reconcile(secret, self.accounts.get(service_account_key(secret)), self.ca.content, self._sign_token)

    def _keys_affected_by_account(self, key: str, old: ServiceAccount | None, new: ServiceAccount | None) -> list[str]:
        if old is not None and new is not None and old["metadata"]["uid"] == new["metadata"]["uid"]:
            return []
        return [key_of(secret) for secret in self.secrets.by_index(_BY_ACCOUNT, key)]

    def _sign_token(self, claims: dict[str, str]) -> str:
        """Sign the JWT claims. The key is read on every call, because it can be rotated and token Secrets are rare."""
        return TokenKeys((self._pki / "sa.key").read_bytes(), (self._pki / "sa.pub").read_bytes()).sign(claims)
