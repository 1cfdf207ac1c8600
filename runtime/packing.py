"""Keeps many similar JSON documents in little memory, for the datastore and the API server's cache.

The replicas of a workload differ only in a few strings, such as names, times and addresses. A packed document consists
of those parts and a template that it shares with the others. Unlike decompression, unpacking is a single formatting
operation that holds the GIL. A thread can therefore unpack all documents without waiting for the event loop each time.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import compress
from operator import and_, eq, not_

MIN_COLLECTION_BYTES = 64 << 20  # a smaller collection stays unpacked, because packing would save little
DOCUMENT_BYTES = range(1024, 64 << 10)  # smaller ones save too little, and larger ones are rarely replicas
MAX_OWN_FRACTION = 0.25  # of a document; if more of it differs, it begins a new template
MAX_PATTERNS = 256  # a packer forgets all of them at this number
KEYS_PER_STEP, DOCUMENTS_PER_STEP = 4096, 100  # to examine and to pack without yielding; each takes a few milliseconds
_SEPARATOR = b'"'


def unpack(template: bytes, parts: bytes) -> bytes:
    return template % tuple(parts.split(_SEPARATOR))


def pack_in_steps(
    keys: Iterable[bytes], is_due: Callable[[bytes], bool], pack: Callable[[bytes, "Packer"], None]
) -> Iterator[None]:
    """Call `pack` for each of the present keys that `is_due`. The collection may change whenever this yields."""
    packer, packed = Packer(), 0
    for examined, key in enumerate(list(keys), 1):
        if is_due(key):
            pack(key, packer)
            packed += 1
        if packed == DOCUMENTS_PER_STEP or examined % KEYS_PER_STEP == 0:
            packed = 0
            yield


class _Pattern:
    """The tokens that some documents have in common. `is_shared` has one item for each token of such a document."""

    def __init__(self, tokens: list[bytes], is_shared: list[bool]) -> None:
        self.tokens, self.is_shared, self.is_own = tokens, is_shared, list(map(not_, is_shared))
        self.shared = list(compress(tokens, is_shared))
        self.template = b""  # built on first use


class Packer:
    """Packs documents losslessly, whatever their content. It works best if similar ones follow each other."""

    def __init__(self) -> None:
        self._patterns: dict[int, _Pattern] = {}  # by the number of tokens

    def pack(self, document: bytes) -> tuple[bytes, bytes] | None:
        """Return the arguments of `unpack`, or None if the document does not fit the template of earlier ones."""
        if len(document) not in DOCUMENT_BYTES:
            return None
        tokens = document.split(_SEPARATOR)
        pattern = self._patterns.get(len(tokens))
        if pattern is None or list(compress(tokens, pattern.is_shared)) != pattern.shared:
            self._learn(tokens, pattern, len(document))
            return None
        parts = _SEPARATOR.join(compress(tokens, pattern.is_own))
        if len(parts) > MAX_OWN_FRACTION * len(document):
            self._learn(tokens, None, len(document))
            return None
        if not pattern.template:
            pieces = zip(tokens, pattern.is_own, strict=True)
            pattern.template = _SEPARATOR.join(b"%b" if own else token.replace(b"%", b"%%") for token, own in pieces)
        return pattern.template, parts

    def _learn(self, tokens: list[bytes], pattern: _Pattern | None, size_bytes: int) -> None:
        """Narrow the pattern to what it has in common with these tokens, or replace it if that is too little."""
        is_shared = [False] + [True] * (len(tokens) - 1)  # `unpack` needs at least one part
        if pattern is not None:
            common = list(map(and_, pattern.is_shared, map(eq, tokens, pattern.tokens)))
            if sum(map(len, compress(tokens, map(not_, common)))) <= MAX_OWN_FRACTION * size_bytes:
                is_shared = common
        if len(self._patterns) >= MAX_PATTERNS:
            self._patterns.clear()
        self._patterns[len(tokens)] = _Pattern(tokens, is_shared)
