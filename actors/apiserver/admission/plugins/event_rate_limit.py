"""The optional EventRateLimit plugin, which limits how fast the Events of the core API group are written.

Each API server process has its own token buckets.
"""

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.admission.plugins.settings import EventLimit
from kubus.api import errors
from kubus.api.meta import Object

_SOURCE_FIELDS = ("component", "host")
_OBJECT_FIELDS = ("kind", "namespace", "name", "uid", "apiVersion")


def check_event_rate(attrs: AdmissionAttributes, event: Object, _: Object | None) -> None:
    """Take a token for each limit, even if another limit denies the write. Raises ApiError if a bucket is empty."""
    if attrs.dry_run:
        return
    now_s, reached = attrs.deps.clock.monotonic(), []
    for index, limit in enumerate(attrs.deps.admission.event_limits):
        key = _bucket_key(limit, attrs, event)
        if not _take_token(limit, attrs.deps.event_buckets.setdefault(index, {}), hash(key), now_s):
            reached.append(f"limit reached on type {limit.type} for key {key}")
    if reached := list(dict.fromkeys(reached)):
        reason = reached[0] if len(reached) == 1 else f"[{', '.join(reached)}]"
        raise errors.ApiError(429, "TooManyRequests", f"Too many requests: {reason}")


def _bucket_key(limit: EventLimit, attrs: AdmissionAttributes, event: Object) -> str:
    if limit.type == "SourceAndObject":
        parts = (("source", _SOURCE_FIELDS), ("involvedObject", _OBJECT_FIELDS))
        return "".join((event.get(part) or {}).get(name, "") for part, names in parts for name in names)
    return {"Server": "", "Namespace": attrs.namespace, "User": attrs.identity.user}[limit.type]


def _take_token(limit: EventLimit, buckets: dict[int, tuple[float, float]], key: int, now_s: float) -> bool:
    """Return whether a bucket had a token. `buckets` is ordered by last use. Its keys are hashes, which are short."""
    tokens, counted_s = buckets.pop(key, (limit.burst, now_s))
    tokens = min(limit.burst, tokens + (now_s - counted_s) * limit.qps)
    has_token = tokens >= 1
    buckets[key] = (tokens - has_token, now_s)
    if len(buckets) > limit.max_buckets:
        del buckets[next(iter(buckets))]
    return has_token
