"""Releasing the memory pages of the gRPC library that only its initialization needed.

About a third of the 10 MB that gRPC maps at startup is never used again, and no other process shares it. These pages
are clean and file-backed, so the kernel maps them again on demand. Mappings with modified pages are left alone.
"""

import contextlib
import re
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

from kubus.runtime.linux import libc

GRPC_LIBRARY_PATH_PART = "/cygrpc."  # substring of the library's path
SMAPS_PATH = Path("/proc/self/smaps")
_SMAPS_HEADER_PATTERN = re.compile(r"([0-9a-f]+)-([0-9a-f]+) (\S{4}) ")


def find_unmodified_mappings(smaps: Iterable[str], library: str) -> Iterator[tuple[int, int]]:
    """Yield (address, length) for each read-only mapping of a library that has no anonymous pages."""
    begin = end = 0
    for line in smaps:
        if found := _SMAPS_HEADER_PATTERN.match(line):
            begin, end = int(found[1], 16), int(found[2], 16)
            if library not in line or "w" in found[3]:
                begin = 0
        elif begin and line.startswith("Anonymous:"):
            if line.split()[1] == "0":
                yield begin, end - begin
            begin = 0


def unmap_clean_pages() -> None:
    """Reduce memory use by unmapping the gRPC library's unmodified pages. This takes a few milliseconds."""
    if not sys.platform.startswith("linux"):
        return
    with SMAPS_PATH.open(encoding="utf-8", errors="replace") as table:
        mappings = list(find_unmodified_mappings(table, GRPC_LIBRARY_PATH_PART))
    for begin, length in mappings:
        with contextlib.suppress(OSError):  # locked pages stay mapped
            libc.discard_pages(begin, length)
