"""Download the HTTP and HTTPS sources of ADD instructions, and verify their `--checksum`."""

import hashlib
import os
import shutil
import urllib.parse
import urllib.request
from email.utils import mktime_tz, parsedate_tz
from http.client import HTTPException, HTTPResponse
from pathlib import Path
from typing import Any

from kubus.images.errors import BuildError
from kubus.runtime.release import VERSION
from kubus.runtime.system import tcp

USER_AGENT = f"kubus/{VERSION}"  # some CDNs refuse Python's default
READ_TIMEOUT_S = 60.0  # timeout for an unresponsive server


class _Handler(urllib.request.HTTPHandler, urllib.request.HTTPSHandler):
    """Connects with `tcp`. http.client has no public hook for that, and without this one it connects as usual."""

    def do_open(self, http_class: Any, req: urllib.request.Request, **options: Any) -> HTTPResponse:
        def create_client(*arguments: Any, **keywords: Any) -> Any:
            client = http_class(*arguments, **keywords)
            client._create_connection = lambda peer, *_: tcp.create_connection(peer[0], peer[1], READ_TIMEOUT_S)
            return client

        return super().do_open(create_client, req, **options)


def download(address: str, path: Path, digest: str = "") -> None:
    """Download a URL. The file's modification time is Last-Modified, or else the current time. Raises BuildError."""
    try:
        request = urllib.request.Request(address, headers={"User-Agent": USER_AGENT})
        with (
            urllib.request.build_opener(_Handler).open(request, timeout=READ_TIMEOUT_S) as response,
            path.open("wb") as file,
        ):
            shutil.copyfileobj(response, file)
        if getattr(response, "length", 0):  # http.client does not report this to callers that read in chunks
            raise HTTPException(f"the connection closed {response.length} bytes before the end of the file")
        if modified := parsedate_tz(response.headers.get("Last-Modified", "")):
            os.utime(path, (mktime_tz(modified),) * 2)
    except (OSError, HTTPException, ValueError, OverflowError) as error:
        raise BuildError(f"ADD {address}: {error}") from error
    with path.open("rb") as file:
        found = f"sha256:{hashlib.file_digest(file, 'sha256').hexdigest()}"
    if digest not in ("", found):
        raise BuildError(f"ADD {address}: digest mismatch {found}: {digest}")
