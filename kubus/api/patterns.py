"""Compile user-supplied regular expressions with RE2, which guarantees matching in linear time.

Go uses the RE2 syntax, so a CRD's `pattern` and CEL's `matches` behave as in Kubernetes. Python's `re` could backtrack
for hours on a malicious pattern.
"""

from functools import lru_cache, partial
from typing import Any

MAX_MEMORY_BYTES = 1 << 20  # per compiled pattern; enough for all that do not repeat Unicode classes
CACHED_PATTERNS = 512
# Go needs one instruction for a class such as \p{L}, and RE2 about 20 kB for each repetition. This allows several
# hundred repetitions. Few such patterns are cached, so that clients cannot fill the memory with them.
MAX_LARGE_MEMORY_BYTES = 16 << 20
CACHED_LARGE_PATTERNS = 8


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


class PatternTooLargeError(BadPattern):
    """The compiled regular expression would need too much memory."""


def compile_pattern(pattern: str) -> Any:
    """Return a compiled pattern with `search` and `finditer`. Raises BadPattern."""
    compiled = _compile_small(pattern)
    if compiled is None and ("\\p" in pattern or "\\P" in pattern):
        compiled = _compile_large(pattern)
    if compiled is None:
        raise PatternTooLargeError("error parsing regexp: expression too large")
    return compiled


def _compile(max_memory_bytes: int, pattern: str) -> Any:
    """Return a compiled pattern, or None if it needs more memory. Raises BadPattern."""
    import re2  # imported lazily, because most processes never need it

    options = re2.Options()
    options.max_mem = max_memory_bytes
    options.log_errors = False
    try:
        return re2.compile(pattern, options)
    except re2.error as error:
        reason = error.args[0] if error.args else ""
        text = reason.decode("utf-8", "replace") if isinstance(reason, bytes) else str(reason)
        if text.startswith("pattern too large"):
            return None
        problem, _, fragment = text.partition(": ")
        text = _GO_MESSAGES.get(problem, problem) + (f": `{fragment}`" if fragment else "")
        raise BadPattern(f"error parsing regexp: {text}") from error
    finally:
        re2.purge()  # the module's own cache would keep 128 large patterns


_compile_small = lru_cache(CACHED_PATTERNS)(partial(_compile, MAX_MEMORY_BYTES))
_compile_large = lru_cache(CACHED_LARGE_PATTERNS)(partial(_compile, MAX_LARGE_MEMORY_BYTES))
