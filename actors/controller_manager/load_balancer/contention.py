"""Backs off from Services whose addresses another controller keeps changing, as MetalLB does while it has no pool.

The backoff is kept in memory, so a new leader tries once without waiting.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, EmitEvent, RequeueAfter
from kubus.actors.controller_manager.load_balancer.reconcile import FINALIZER, release_service

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Service

# The first retry is quick, because the change may have been a single mistake. The last resumes after an uninstallation.
DELAYS_S = (1.0, 5.0, 30.0, 120.0, 300.0)
FORGET_AFTER_S = 600.0  # addresses that last this long restart the backoff


@dataclass(slots=True)
class _Backoff:
    step: int
    retry_at: float
    has_own_finalizer: bool = True  # other controllers use the same finalizer, and theirs must stay


class Contention:
    def __init__(self) -> None:
        self._backoffs: dict[str, _Backoff] = {}

    def record_overwrite(self, key: str, now: float) -> None:
        last = self._backoffs.get(key)
        step = 0 if last is None or now - last.retry_at > FORGET_AFTER_S else min(last.step + 1, len(DELAYS_S) - 1)
        self._backoffs[key] = _Backoff(step, now + DELAYS_S[step])

    def observe(self, key: str, service: Service) -> None:
        if key in self._backoffs and FINALIZER not in (service["metadata"].get("finalizers") or ()):
            self._backoffs[key].has_own_finalizer = False

    def forget(self, key: str) -> None:
        self._backoffs.pop(key, None)

    def back_off(self, key: str, service: Service, now: float) -> list[Action]:
        """Return the actions that leave the Service alone until its next try, or [] if that is due."""
        backoff = self._backoffs.get(key)
        if backoff is None or backoff.retry_at <= now:
            return []
        message = (
            "Another controller changed the load balancer addresses, so the built-in controller waits "
            f"{DELAYS_S[backoff.step]:g} s before it tries again. To use only the other controller, set "
            "load_balancer.enabled to false in the cluster's config"
        )
        event = EmitEvent(service, "Warning", "LoadBalancerContested", message)
        release = [release_service(service, event)] if backoff.has_own_finalizer else []
        return [*release, RequeueAfter(backoff.retry_at - now)]
