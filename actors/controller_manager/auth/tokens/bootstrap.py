"""The tokencleaner controller, which deletes the Secrets of expired bootstrap tokens.

This is only cleanup, because the API server already rejects expired tokens. A Secret with an invalid expiration is kept
so that its author can inspect it.
"""

import base64
import binascii
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Delete, Failure, RequeueAfter
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.api.meta import parse_time
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Secret

SECRETS = ResourceName["Secret"]("secrets")
NAMESPACE = "kube-system"
SECRET_TYPE = "bootstrap.kubernetes.io/token"
TIMER_MARGIN_S = 1.0


def reconcile(secret: Secret, now_s: float) -> list[Action]:
    """Return an action that deletes a bootstrap token's Secret if it has expired, or else requeues it until then."""
    expires = _expiration(secret)
    if expires is None:
        return []
    if expires > now_s:
        return [RequeueAfter(expires - now_s + TIMER_MARGIN_S)]
    return [Delete.of(SECRETS.name, secret, resource_version=secret["metadata"].get("resourceVersion"))]


def _expiration(secret: Secret) -> float | None:
    encoded = (secret.get("data") or {}).get("expiration")
    if not encoded:
        return None
    try:
        return parse_time(base64.b64decode(encoded).decode("ascii"))
    except binascii.Error, ValueError:
        return None


class TokenCleaner(Controller):
    name = "tokencleaner"
    workers = 1

    def register_watches(self) -> None:
        self.secrets = self.watch(
            SECRETS,
            lambda key, old, new: (key,) if key.startswith(f"{NAMESPACE}/") else (),
            field_selector=f"type={SECRET_TYPE}",
        )

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        secret = self.secrets.get(key)
        return [] if secret is None else reconcile(secret, self.clock.wall())
