"""The rewriting of links in the pages of a proxied server."""

import gzip

import pytest

from kubus.actors.apiserver.verbs.connect.links import (
    MAX_PENDING_BYTES,
    PIECE_BYTES,
    HtmlRewriter,
    PageRewriter,
    ProxyLocation,
)

LOCATION = ProxyLocation("/P", "10.1.2.3:80", "api")


@pytest.mark.parametrize(
    "expected",
    [
        '<a href="/P/x">é</a><a href="/P/">',
        "<A class=x HREF = '/P/x/?a=/&amp;b#c'>",
        "<img alt='a > b' src=/P/x.png usemap=\"/P/m\"/><br/>",
        '<form\naction="/P/x" href="/y"><div href="/y" title=\'<a href="/y">\'>',
        '<a href="x"><a href="http://example.com/x"><a href="//example.com/x"><a href=""><a href><a href="mailto:/a">',
        '<a href="https://api/P/x">',
        '<script src="/P/a.js">if (a <b) w(\'<a href="/y">\')</SCRIPT ><a href="/P/x">',
        '<!DOCTYPE html><!-- <a href="/y"> --><!--><a href="/P/x">',
        '1 < 2 <a href="/P/x"><a href="/y',
        "<textarea><a href=/y>",
        '<abbr href="/y"><TD a="<a href=/y>" b><Img Src="/P/x/y"><a href="/P/.x"><STYLE><a href="/y">',
    ],
)
def test_only_absolute_links_change_wherever_the_page_is_split(expected):
    page = expected.replace("/P", "").encode()
    splits = [[page[:at], page[at:]] for at in range(len(page))]
    for pieces in [*splits, [bytes([byte]) for byte in page]]:
        rewriter = HtmlRewriter(LOCATION)
        assert (b"".join(map(rewriter.feed, pieces)) + rewriter.finish()).decode() == expected, pieces


@pytest.mark.parametrize("url", ["/x/y", "/x/", "/x/../y", "/x//y", "/x/.", "/x?a=/../b", "/P/x", "/Px", "/x#/y"])
def test_a_link_is_rewritten_like_a_redirect(url):
    assert HtmlRewriter(LOCATION).feed(f'<a href="{url}">'.encode()) == f'<a href="{LOCATION.rewrite(url)}">'.encode()


def test_escaped_slashes_and_the_address_of_the_server_are_recognized():
    page = b'<a href="&#x2F;x"><a href="http://10.1.2.3:80/x">'
    assert HtmlRewriter(LOCATION).feed(page) == b'<a href="/P/x"><a href="/P/x">'


def test_an_endless_tag_is_not_kept_in_memory():
    rewriter = HtmlRewriter(LOCATION)
    page = b'<img src="data:' + b"x" * MAX_PENDING_BYTES
    assert rewriter.feed(page) == page
    assert rewriter.feed(b'"><a href="/x">') == b'"><a href="/P/x">'


def test_a_highly_compressed_page_is_rewritten_in_small_steps():
    rewriter = PageRewriter(LOCATION, "gzip")
    text = b" " * (100 * PIECE_BYTES)
    steps = list(rewriter.feed(gzip.compress(text + b"<a href") + gzip.compress(b"=/x>")))
    assert len(steps) > 100
    assert gzip.decompress(b"".join(steps) + rewriter.finish()) == text + b"<a href=/P/x>"
