"""Rewrites the links of a proxied server, so that a browser follows them through the proxy.

A page is rewritten as it arrives, and only the links change. As in Kubernetes, those in scripts and styles do not.
"""

import posixpath
import re
import zlib
from collections.abc import Iterator
from dataclasses import dataclass

MAX_PENDING_BYTES = 32 << 10  # a tag that is still incomplete at this length, usually for a data URL, is left as it is
PIECE_BYTES = 8 << 10  # of a page, to rewrite at a time; this takes a few milliseconds at most
CONTENT_ENCODINGS = ("", "gzip", "deflate")  # those that `PageRewriter` can read

_LINK_ATTRIBUTES = {
    tag: frozenset(attributes.split())
    for tags, attributes in (
        (b"a area base link", b"href"),
        (b"applet", b"codebase"),
        (b"audio embed script source", b"src"),
        (b"blockquote del ins q", b"cite"),
        (b"body", b"background"),
        (b"button", b"formaction"),
        (b"command", b"icon"),
        (b"form", b"action"),
        (b"frame iframe", b"longdesc src"),
        (b"head", b"profile"),
        (b"html", b"manifest"),
        (b"img", b"longdesc src usemap"),
        (b"input", b"formaction src usemap"),
        (b"object", b"classid codebase data usemap"),
        (b"video", b"poster src"),
    )
    for tag in tags.split()
}
# The content of these elements is text, even where it looks like a tag.
_TEXT_ENDS = {
    tag: re.compile(rb"</%b[\s/>]" % tag, re.IGNORECASE)
    for tag in b"iframe noembed noframes noscript script style textarea title xmp".split()
}
_COMMENT_END = re.compile(b"-->")
_LONGEST_END = len(b"</noframes>")

# An attribute with its name and value. A quoted value that has not ended takes all that is left.
_ATTRIBUTE = rb"""([^\s/>][^\s/>=]*)(?:\s*=\s*("[^"]*"?|'[^']*'?|[^\s>]*))?"""
_TAG_NAME = rb"[a-zA-Z][^\s/>]*+"
_TEXT = rb"[^<]++|<(?!!--|[a-zA-Z]|!?-?\Z)"  # includes end tags
_OTHER_TAG = rb"<(?!(?:%b)[\s/>])%b(?:[\s/]*+%b)*+[\s/]*+>" % (
    # An alternative that begins with a set is rejected much faster than one that ignores case.
    b"|".join(b"[%b%b](?i:%b)" % (tag[:1], tag[:1].upper(), tag[1:]) for tag in (*_LINK_ATTRIBUTES, *_TEXT_ENDS)),
    _TAG_NAME,
    re.sub(rb"\((?!\?)", b"(?:", _ATTRIBUTE),
)
# What needs no attention, and then the beginning of a comment or of a tag, if one follows.
_match_next = re.compile(rb"((?:%b|%b)*+)(?:<!(?=--)|<(%b))?" % (_TEXT, _OTHER_TAG, _TAG_NAME)).match
_match_in_tag = re.compile(rb"[\s/]*(?:>|%b)" % _ATTRIBUTE).match
_match_url = re.compile(r"((?:[a-zA-Z][a-zA-Z0-9+.-]*:)?//([^/?#]*))?([^?#]*)(.*)", re.DOTALL).match
_match_plain_path = re.compile(rb"""(["'])(?:/(?![/.])[^/&"']*+)++\1""").fullmatch  # quoted, absolute and clean
_unescape_slashes = re.compile(rb"&(?:#x2[fF]|#47|sol);").sub


def clean_path(path: str) -> str:
    """Resolve the dots and repeated slashes of an absolute path, and keep a final slash."""
    return posixpath.normpath("/" + path.lstrip("/")).rstrip("/") + ("/" if path.endswith("/") else "")


@dataclass(frozen=True, slots=True)
class ProxyLocation:
    """`prefix` is the path of the proxy subresource. The hosts are those of the server and of the client's request."""

    prefix: str
    server_host: str
    client_host: str

    def rewrite(self, url: str) -> str:
        """Return the URL through the proxy, or `url` itself if it is relative or leads to another host."""
        match = _match_url(url)
        assert match is not None, "the pattern matches any text"
        origin, host, path, rest = match.groups("")
        if not path.startswith("/") or host not in ("", self.server_host, self.client_host):
            return url
        if not path.startswith(self.prefix):
            path = self.prefix + clean_path(path)
        return (origin if host and host == self.client_host else "") + path + rest


class HtmlRewriter:
    """Rewrites the links in HTML that arrives in arbitrary pieces."""

    def __init__(self, location: ProxyLocation) -> None:
        self._location = location
        self._prefix = location.prefix.encode("latin-1")
        self._pending = b""
        self._text_end: re.Pattern[bytes] | None = None  # set inside a comment, a script or the like

    def feed(self, data: bytes) -> bytes:
        """Return the part of the page that is complete."""
        page, position = self._pending + data, 0
        parts: list[bytes] = []
        while (end := self._read_next(page, position, parts)) > position:
            position = end
        if len(page) - position > MAX_PENDING_BYTES:
            parts.append(page[position:])
            position = len(page)
        self._pending = page[position:]
        return b"".join(parts)

    def finish(self) -> bytes:
        return self._pending

    def _read_next(self, page: bytes, start: int, parts: list[bytes]) -> int:
        """Append the next complete part of the page to `parts`, and return where it ends."""
        if self._text_end is not None:
            found = self._text_end.search(page, start)
            end = found.end() if found else max(start, len(page) - _LONGEST_END)
            self._text_end = None if found else self._text_end
        else:
            found = _match_next(page, start)
            assert found is not None, "the pattern matches any text"
            if found[2]:
                parts.append(found[1])
                return self._read_tag(page, found, parts)
            end = found.end()
            self._text_end = _COMMENT_END if end > found.end(1) else None
        parts.append(page[start:end])
        return end

    def _read_tag(self, page: bytes, tag: re.Match[bytes], parts: list[bytes]) -> int:
        name, copied, position = tag[2].lower(), tag.end(1), tag.end()
        links = _LINK_ATTRIBUTES.get(name, ())
        own: list[bytes] = []
        while found := _match_in_tag(page, position):
            position = found.end()
            if found[1] is None:
                parts += (*own, page[copied:position])
                self._text_end = _TEXT_ENDS.get(name)
                return position
            if found[2] and found[1].lower() in links:
                own += (page[copied : found.start(2)], self._rewrite_value(found[2]))
                copied = position
        return tag.end(1)

    def _rewrite_value(self, value: bytes) -> bytes:
        if _match_plain_path(value) and not value.startswith(self._prefix, 1):  # most links; the rest gives the same
            return value[:1] + self._prefix + value[1:]
        quote = value[:1] if value[:1] in (b'"', b"'") else b""
        url = _unescape_slashes(b"/", value.removeprefix(quote).removesuffix(quote)).decode("latin-1")
        rewritten = self._location.rewrite(url)
        return value if rewritten == url else quote + rewritten.encode("latin-1") + quote


class PageRewriter:
    """Rewrites a page in one of CONTENT_ENCODINGS, and keeps that encoding. The methods raise zlib.error."""

    def __init__(self, location: ProxyLocation, encoding: str) -> None:
        self._html = HtmlRewriter(location)
        self._encoding = encoding
        self._window_bits = 0
        self._zlib: tuple[zlib._Decompress, zlib._Compress] | None = None

    def feed(self, data: bytes) -> Iterator[bytes]:
        """Yield the result in small steps, because compressed data can expand a thousand times."""
        if not self._encoding:
            for start in range(0, len(data), PIECE_BYTES):
                yield self._html.feed(data[start : start + PIECE_BYTES])
            return
        if not data:
            return
        reader, writer = self._zlib or self._open_zlib(data[0])
        while True:
            if reader.eof and data:  # gzip allows several members
                reader = zlib.decompressobj(self._window_bits)
                self._zlib = reader, writer
            piece = reader.decompress(data, PIECE_BYTES)
            data = reader.unused_data if reader.eof else reader.unconsumed_tail
            yield writer.compress(self._html.feed(piece))
            if not data and (reader.eof or not piece):
                break
        yield writer.flush(zlib.Z_SYNC_FLUSH)

    def finish(self) -> bytes:
        if self._zlib is None:
            return self._html.finish()
        reader, writer = self._zlib
        if not reader.eof:
            raise zlib.error("unexpected EOF")
        return writer.compress(self._html.finish()) + writer.flush()

    def _open_zlib(self, first_byte: int) -> tuple[zlib._Decompress, zlib._Compress]:
        if self._encoding == "gzip":
            self._window_bits = 16 + zlib.MAX_WBITS
        else:  # servers send deflate with and without zlib's header
            self._window_bits = zlib.MAX_WBITS if first_byte & 0x0F == zlib.DEFLATED else -zlib.MAX_WBITS
        self._zlib = zlib.decompressobj(self._window_bits), zlib.compressobj(zlib.Z_BEST_SPEED, wbits=self._window_bits)
        return self._zlib
