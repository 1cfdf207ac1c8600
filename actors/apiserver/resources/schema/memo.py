"""Remember which values have passed a check, so that an expensive check runs once for each distinct value.

The replicas of a workload have the same Pod spec, and an update checks the same spec several times. A value is
identified by the SHA-256 digest of its JSON, which takes a small fraction of the time of a traversal in Python. Only
successes are remembered, and the outcome of a check must depend on nothing but the value and the feature gates. A rule
that also reads a Pod's metadata belongs in `PodStrategy.validate`, not in `validate_pod_spec`.
"""

import re
from collections.abc import Callable
from hashlib import sha256
from itertools import count
from typing import Any

import orjson

from kubus.api import features

MAX_RESULTS = 8192  # for all checks together; about 1.5 MB

_find_token_volume_name = re.compile(rb'"kube-api-access-[a-z0-9]{5}"').search
_passed: set[tuple[int, bytes, features.FeatureSet]] = set()
_check_ids = count()


def json_digest(value: Any) -> bytes:
    """Return the digest of a value, or an empty string if the value cannot be encoded as JSON."""
    try:
        return sha256(orjson.dumps(value)).digest()
    except orjson.JSONEncodeError:
        return b""


def pod_spec_digest(spec: Any) -> bytes:
    """Like `json_digest`, but ignore the random name that admission gives the ServiceAccount token volume.

    Every occurrence of the name becomes a byte that JSON cannot contain, so references to the volume still count.
    """
    try:
        encoded = orjson.dumps(spec)
    except orjson.JSONEncodeError:
        return b""
    if found := _find_token_volume_name(encoded):
        encoded = encoded.replace(found[0], b"\0")
    return sha256(encoded).digest()


class PassedValues:
    """The digests of the values that have passed one check. All instances share one bounded, thread-safe set."""

    __slots__ = ("_id",)

    def __init__(self) -> None:
        self._id = next(_check_ids)

    def __contains__(self, digest: bytes) -> bool:
        return (self._id, digest, features.current()) in _passed

    def add(self, digest: bytes) -> None:
        if len(_passed) >= MAX_RESULTS:
            _passed.clear()
        if digest:
            _passed.add((self._id, digest, features.current()))


def memoize_predicate(check: Callable[[Any], bool], digest_of: Callable[[Any], bytes]) -> Callable[[Any], bool]:
    """Wrap a predicate so that it does not run again for a value for which it returned True."""
    passed = PassedValues()

    def check_once(value: Any) -> bool:
        digest = digest_of(value)
        if digest in passed:
            return True
        if not check(value):
            return False
        passed.add(digest)
        return True

    return check_once


def memoize_pod_spec_check[Finding](
    check: Callable[[Any, str], list[Finding]],
) -> Callable[[Any, str], list[Finding]]:
    """Wrap `check(spec, path)` so that it does not run again for a Pod spec in which it found nothing."""
    passed = PassedValues()

    def check_once(spec: Any, path: str) -> list[Finding]:
        digest = pod_spec_digest(spec)
        if digest in passed:
            return []
        found = check(spec, path)
        if not found:
            passed.add(digest)
        return found

    return check_once
