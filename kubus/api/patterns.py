"""Compile user-supplied regular expressions with RE2, which guarantees matching in linear time.

Go uses the RE2 syntax, so a CRD's `pattern` and CEL's `matches` behave as in Kubernetes. Python's `re` could backtrack
for hours on a malicious pattern.
"""

from functools import lru_cache
from typing import Any

MAX_MEMORY_BYTES = 1 << 20  # limit per compiled pattern, far above any handwritten one
CACHED_PATTERNS = 512


_GO_MESSAGES = {  # by RE2's message
    "invalid perl operator": "invalid or unsupported Perl syntax",
    "invalid repetition size": "invalid repeat count",
    "bad repetition operator": "invalid nested repetition operator",
    "missing )": "missing closing )",
    "missing ]": "missing closing ]",
    "no argument for repetition operator": "missing argument to repetition operator",
}


class BadPattern(ValueError):
    """The regular expression is invalid or too large."""


@lru_cache(maxsize=CACHED_PATTERNS)
def compile_pattern(pattern: str) -> Any:
    """Return a compiled pattern with `search` and `finditer`. Raises BadPattern."""
    import re2  # imported lazily, because most processes never need it

    options = re2.Options()
    options.max_mem = MAX_MEMORY_BYTES
    options.log_errors = False
    try:
        return re2.compile(pattern, options)
    except re2.error as error:
        reason = error.args[0] if error.args else ""
        text = reason.decode("utf-8", "replace") if isinstance(reason, bytes) else str(reason)
        problem, _, fragment = text.partition(": ")
        text = _GO_MESSAGES.get(problem, problem) + (f": `{fragment}`" if fragment else "")
        raise BadPattern(f"error parsing regexp: {text}") from error
