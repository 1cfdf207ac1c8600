"""A token service for docker-registry, with which it authenticates as Docker Hub does."""

import contextlib
import json
import threading
import time
from base64 import b64encode
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import jwt

from kubus.api.token_keys import as_jwt_key
from tests.actors.kubelet.containerd.images.private_registry import PASSWORD, USER, create_credentials


@contextlib.contextmanager
def token_service(directory: Path) -> Iterator[str]:
    """Yield the registry's settings. USER may read every repository, and anybody those below `public/`."""
    create_credentials(directory, "127.0.0.1")
    chain = ["".join((directory / "tls.crt").read_text().splitlines()[1:-1])]

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            is_user = self.headers["Authorization"] == "Basic " + b64encode(f"{USER}:{PASSWORD}".encode()).decode()
            query = parse_qs(urlsplit(self.path).query)
            names = [scope.split(":")[1] for scope in query["scope"] if is_user or ":public/" in scope]
            access = [{"type": "repository", "name": name, "actions": ["pull"]} for name in names]
            claims = {"iss": "t", "aud": query["service"][0], "exp": int(time.time()) + 600, "access": access}
            key = as_jwt_key((directory / "tls.key").read_text(), "ES256")
            token = jwt.encode(claims, key, "ES256", {"x5c": chain})
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(json.dumps({"token": token}).encode())

        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_error(404)  # containerd then uses GET

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        realm = f"http://127.0.0.1:{server.server_port}/token"
        try:
            yield f"auth: {{token: {{realm: '{realm}', service: r, issuer: t, rootcertbundle: {directory}/tls.crt}}}}"
        finally:
            server.shutdown()
