"""Recognize and validate the URLs among the sources of ADD."""

import posixpath
import re
import urllib.parse
from collections.abc import Sequence

from kubus.images.errors import BuildError

SCHEMES = ("http://", "https://")
GIT_URL_PATTERN = re.compile(r"(git@|git://|ssh://).*|https?://[^?#]*\.git([?#].*)?")
DIGEST_PATTERN = re.compile(r"sha256:[0-9a-f]{64}", re.A)


def is_url(source: str) -> bool:
    """Return whether a source is an HTTP or HTTPS URL. Raises BuildError for a Git repository, which is unsupported."""
    if GIT_URL_PATTERN.fullmatch(source):
        raise BuildError(f"ADD {source}: Git repositories are not supported; clone it into the build context")
    return source.startswith(SCHEMES)


def url_sources(sources: Sequence[str], digest: str = "") -> list[str]:
    """Return the URLs among the sources of an ADD.

    Raises BuildError if `digest` (the `--checksum`) is malformed, or is set and the sources are not exactly one URL.
    """
    found = [source for source in sources if is_url(source)]
    if digest and not DIGEST_PATTERN.fullmatch(digest):
        raise BuildError(f"--checksum={digest}: expected sha256: followed by 64 hexadecimal digits")
    if digest and (len(sources), len(found)) != (1, 1):
        raise BuildError("--checksum requires a single source that is an HTTP or HTTPS URL")
    return found


def file_name_from_url(address: str) -> str:
    """Return the file name in a URL, or an empty string if it has no usable one. Raises BuildError."""
    try:
        name = posixpath.basename(urllib.parse.unquote(urllib.parse.urlsplit(address).path))
    except ValueError as error:
        raise BuildError(f"ADD {address}: {error}") from error
    return "" if "\0" in name else name
