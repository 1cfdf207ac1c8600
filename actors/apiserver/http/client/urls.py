"""Normalizes webhook URLs as client-go does. `/a//b/../c/` becomes `/a/c`, and the query and fragment are dropped."""

import posixpath
from urllib.parse import quote, unquote, urlsplit

_PATH_SAFE_CHARS = "/$&+,:;=@"  # not escaped in a path, in addition to letters, digits and -._~


def normalize_url(url: str) -> str:
    """Return the URL with a normalized path and without query or fragment."""
    parts = urlsplit(url)
    return f"{parts.scheme}://{parts.netloc}{normalize_path(unquote(parts.path))}"


def normalize_path(path: str) -> str:
    """Return an absolute, percent-encoded path without empty, `.` or `..` segments."""
    return quote(posixpath.normpath("/" + path.lstrip("/")), safe=_PATH_SAFE_CHARS)
