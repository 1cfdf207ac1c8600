"""Keeps many similar JSON documents in little memory, for the datastore and the API server's cache.

The replicas of a workload differ only in a few strings, such as names, times and addresses. A packed document consists
of those parts and a template that it shares with the others. Unlike decompression, unpacking is a single formatting
operation that holds the GIL. A thread can therefore unpack all documents without waiting for the event loop each time.
"""

from collections.abc import Callable, Sequence
from functools import cached_property
from itertools import compress, count, pairwise
from operator import attrgetter, itemgetter, ne, or_

from kubus.runtime.time_slice import Steps

MIN_COLLECTION_BYTES = 64 << 20  # a smaller collection stays unpacked, because packing would save little
DOCUMENT_BYTES = range(1024, 64 << 10)  # smaller ones save too little, and larger ones are rarely replicas
MAX_OWN_FRACTION = 0.25  # of a document; if more of it differs, it begins a new template
MAX_LENGTHS = 64  # different numbers of tokens, at which a packer forgets all its patterns
MAX_VARIANTS = 4  # patterns of one length; equally long replicas can still be too unlike for one template
# Packing waits for this many changes, because the first few documents of each workload only give the template.
DOCUMENTS_PER_BATCH = 4096
DOCUMENTS_PER_STEP = 4  # to pack without yielding; a document takes up to 2 ms
# The longest `bytes` that Python's own allocator holds. A longer one would lie in the C heap between unpacked
# documents, and would prevent their pages from being released.
CHUNK_BYTES = 479
_SEPARATOR = b'"'

type Order = tuple[int, ...]  # for each gap of the template, the index of the distinct token that fills it
type Parts = tuple[Order, *tuple[bytes, ...]]  # then the distinct tokens, joined with separators and cut into chunks


def unpack(template: bytes, parts: Parts) -> bytes:
    return template % itemgetter(*parts[0])(b"".join(parts[1:]).split(_SEPARATOR))


def pack_in_steps[HolderT](
    holders: Sequence[HolderT], is_due: Callable[[HolderT], bool], pack: Callable[[HolderT, Packer], None]
) -> Steps[None]:
    """Call `pack` for each holder of a document that `is_due`. Sorting by key brings the replicas together."""
    packer = Packer()
    for first in range(0, len(holders), DOCUMENTS_PER_BATCH):
        due = sorted(filter(is_due, holders[first : first + DOCUMENTS_PER_BATCH]), key=attrgetter("key"))
        for number, holder in enumerate(due, 1):
            pack(holder, packer)
            if number % DOCUMENTS_PER_STEP == 0:
                yield
        yield


class _Pattern:
    """The tokens that some documents have in common. `is_own` has one item for each token of such a document."""

    def __init__(self, tokens: list[bytes], is_own: list[bool]) -> None:
        self.tokens, self.is_own = tokens, is_own
        self.own_bytes = len(_SEPARATOR.join(compress(tokens, is_own)))

    @cached_property
    def _shared_texts(self) -> list[bytes]:
        """The texts before, between and after the own tokens, with the separators."""
        bounds = pairwise([-1, *compress(count(), self.is_own), len(self.tokens)])
        texts = [_SEPARATOR.join([b"", *self.tokens[before + 1 : after], b""]) for before, after in bounds]
        return [texts[0][1:], *texts[1:-1], texts[-1][:-1]]

    @cached_property
    def template(self) -> bytes:
        return b"%b".join(text.replace(b"%", b"%%") for text in self._shared_texts)

    @cached_property
    def _gaps(self) -> list[int]:
        return [len(text) for text in self._shared_texts[:-1]]

    def own_tokens(self, document: bytes) -> list[bytes] | None:
        """Return the document's own tokens, or None if it does not fit. Finding all tokens would be much slower."""
        own, end, find = [], 0, (document + _SEPARATOR).find
        for gap in self._gaps:
            start = end + gap
            own.append(document[start : (end := find(_SEPARATOR, start))])
        return own if self.template % tuple(own) == document else None

    def narrowed(self, tokens: list[bytes]) -> _Pattern:
        """Return the pattern that these tokens fit too."""
        return _Pattern(tokens, list(map(or_, self.is_own, map(ne, tokens, self.tokens, strict=False), strict=False)))


class Packer:
    """Packs documents losslessly, whatever their content. It works best if similar ones follow each other."""

    def __init__(self) -> None:
        self._patterns: dict[int, list[_Pattern]] = {}  # by the number of tokens; the most recently learned is first
        self._orders: dict[Order, Order] = {}  # most replicas have the same one

    def pack(self, document: bytes) -> tuple[bytes, Parts] | None:
        """Return the arguments of `unpack`, or None if the document does not fit the template of earlier ones."""
        if len(document) not in DOCUMENT_BYTES:
            return None
        limit_bytes = MAX_OWN_FRACTION * len(document)
        for pattern in self._patterns.get(document.count(_SEPARATOR) + 1, ()):
            if (own := pattern.own_tokens(document)) is not None and len(_SEPARATOR.join(own)) <= limit_bytes:
                return pattern.template, self._parts_of(own)
        self._learn(document.split(_SEPARATOR), limit_bytes)
        return None

    def _parts_of(self, own: list[bytes]) -> Parts:
        """Keep each token once, because a Pod repeats its times, addresses and volume names."""
        indexes = dict(zip(dict.fromkeys(own), count(), strict=False))
        order, text = tuple(map(indexes.__getitem__, own)), _SEPARATOR.join(indexes)
        chunks = [text[start : start + CHUNK_BYTES] for start in range(0, len(text), CHUNK_BYTES)]
        return self._orders.setdefault(order, order), *chunks

    def _learn(self, tokens: list[bytes], limit_bytes: float) -> None:
        """Narrow the closest pattern to what it has in common with these tokens, or add one if that is too little."""
        if len(self._patterns) >= MAX_LENGTHS:
            self._patterns.clear()
        patterns = self._patterns.setdefault(len(tokens), [])
        narrowed = [pattern.narrowed(tokens) for pattern in patterns]
        sizes = [pattern.own_bytes for pattern in narrowed]
        if sizes and min(sizes) <= limit_bytes:
            closest = sizes.index(min(sizes))
            patterns[: closest + 1] = [narrowed[closest], *patterns[:closest]]
        else:
            added = _Pattern(tokens, [True] + [False] * (len(tokens) - 1))  # `unpack` needs at least one part
            patterns[:] = [added, *patterns[: MAX_VARIANTS - 1]]
