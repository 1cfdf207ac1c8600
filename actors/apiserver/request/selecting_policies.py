"""Tells a kubelet whether a NetworkPolicy selects a Pod. As in Kubernetes, a kubelet may not read the policies."""

from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.api.errors import ApiError
from kubus.api.messages import SelectingPolicy, SelectingPolicyRequest
from kubus.api.selectors import from_label_selector
from kubus.bus import Context, Unavailable

POLICIES_PREFIX = b"/registry/networking.k8s.io/networkpolicies/"


async def find_selecting_policy(cache: WatchCache, request: SelectingPolicyRequest, _: Context) -> SelectingPolicy:
    await cache.wait_for(request.pod_revision)
    prefix = POLICIES_PREFIX + request.namespace.encode() + b"/"
    try:
        cache.check_readable(prefix)
    except ApiError as error:
        raise Unavailable(str(error)) from error
    revisions = (
        entry.revision
        for entry in cache.for_prefix(POLICIES_PREFIX).entries_with_prefix(prefix)
        if from_label_selector((entry.content().get("spec") or {}).get("podSelector") or {}).matches(request.labels)
    )
    return SelectingPolicy(max(revisions, default=0))
