"""A Pod's effective requests and limits as exact quantities. `effective_resources` has the rule."""

from typing import TYPE_CHECKING

from kubus.api.meta import Object
from kubus.api.objects.effective_resources import effective_limits, effective_requests
from kubus.api.objects.quota.amounts import Amounts, amounts

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod


def pod_requests(pod: Pod | Object) -> Amounts:
    return effective_requests(pod.get("spec") or {}, amounts)


def pod_limits(pod: Pod | Object) -> Amounts:
    """Return a Pod's total limits. As in Kubernetes, a container without a limit adds nothing to the sum."""
    return effective_limits(pod.get("spec") or {}, amounts)
