"""ADD from an address, which is a server of the test's own."""

import hashlib
import os
import threading
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest

from kubus.images.errors import BuildError
from kubus.images.urls import is_url
from kubus.node.images.archive import LayerEntry, build_tar
from tests.actors.kubelet.containerd.built import Built, folder_of

CONTENT = "what is served"
MODIFIED = 1_600_000_000
DIGEST = f"sha256:{hashlib.sha256(CONTENT.encode()).hexdigest()}"


class Handler(SimpleHTTPRequestHandler):
    """Also serves /undated, without Last-Modified, and /truncated, which is shorter than its Content-Length."""

    def do_GET(self) -> None:
        if self.headers["User-Agent"].startswith("Python-urllib"):  # as behind Cloudflare
            self.send_error(403)
            return
        if self.path not in ("/undated", "/truncated"):
            super().do_GET()
            return
        self.send_response(200)
        self.send_header("Content-Length", "3" if self.path == "/undated" else "10")
        self.end_headers()
        self.wfile.write(b"abc")


@pytest.fixture
def address(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """Give where a server has a file called `a b`."""
    monkeypatch.setenv("no_proxy", "*")
    folder = tmp_path_factory.mktemp("served")
    (folder / "a b").write_text(CONTENT)
    os.utime(folder / "a b", (MODIFIED, MODIFIED))
    (folder / "a.tar").write_bytes(build_tar({"inside": LayerEntry(b"1")}))
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(Handler, directory=str(folder))) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_a_file_of_an_address_is_added(tmp_path, address):
    dockerfile = "FROM scratch\nARG AT\nARG SUM\nADD --checksum=$SUM $AT/a%20b?x=/y /x/\nADD $AT/a%20b /z\n"
    built = Built(folder_of(tmp_path, dockerfile), AT=address, SUM=DIGEST)
    assert built.contents == {"x/a b": CONTENT.encode(), "z": CONTENT.encode()}
    assert (built.files["z"].mode, built.files["z"].mtime) == (0o600, MODIFIED)


def test_download_without_last_modified_is_dated_now(tmp_path, address):
    folder = folder_of(tmp_path, f"FROM scratch\nADD {address}/undated /\n")
    assert Built(folder).files["undated"].mtime >= int((folder / "Dockerfile").stat().st_mtime)


def test_downloaded_archive_is_extracted_only_with_unpack(tmp_path, address):
    dockerfile = f"FROM scratch\nADD {address}/a.tar /kept/\nADD --unpack {address}/a.tar /extracted\n"
    assert list(Built(folder_of(tmp_path, dockerfile)).contents) == ["kept/a.tar", "extracted/inside"]


@pytest.mark.parametrize(
    ("instructions", "why"),
    [
        ("{}/none /", "HTTP Error 404"),
        ("{}/truncated /", "the connection closed 7 bytes before the end"),
        ("{}/ /x/", "the source has no file name"),
        (f"--checksum=sha256:{'0' * 64} {{}}/a%20b /", f"digest mismatch {DIGEST}: sha256:000"),
    ],
)
def test_invalid_add_sources_are_rejected(tmp_path, address, instructions, why):
    with pytest.raises(BuildError, match=f"Dockerfile:2: .*{why}"):
        Built(folder_of(tmp_path, f"FROM scratch\nADD {instructions.format(address)}\n"))


def test_a_repository_is_no_file():
    assert [is_url(each) for each in ("a.git", "http://a/b", "https://a/b?c.git")] == [False, True, True]
    for each in (
        "https://a/b.git",
        "http://a/b.git#main",
        "https://a/b.git?tag=1",
        "git@a:b",
        "ssh://a/b",
        "git://a/b",
    ):
        with pytest.raises(BuildError, match="Git repositories are not supported"):
            is_url(each)
