"""A program that runs a command beside a mock of the developer's own cluster, and exits with the command's status.

The mock listens on loopback, and ~/.kube/config leads to it. It appends each request to the file `requests`.
"""

import http.server
import json
import subprocess
import sys
import threading
from pathlib import Path


class Handler(http.server.BaseHTTPRequestHandler):
    def refuse(self) -> None:
        with open("requests", "a") as requests:
            print(self.command, self.path, file=requests)
        self.send_error(403)

    do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = refuse

    def log_message(self, *arguments: object) -> None:
        """The file has the requests."""


def main(command: list[str]) -> int:
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    text = json.dumps({
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "own",
        "contexts": [{"name": "own", "context": {"cluster": "own", "user": "own"}}],
        "clusters": [{"name": "own", "cluster": {"server": f"http://127.0.0.1:{server.server_port}"}}],
        "users": [{"name": "own", "user": {}}],
    })  # fmt: skip
    (path := Path.home() / ".kube/config").parent.mkdir(exist_ok=True)
    path.write_text(text)
    Path("requests").write_text("")
    status = subprocess.call(command)
    assert path.read_text() == text, "the developer's kubeconfig has changed"
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
