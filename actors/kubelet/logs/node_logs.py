"""The kubelet's `/logs/` endpoint, which serves the directories and files under the node's /var/log.

Symlinks that point outside /var/log are not followed. Otherwise a Pod with a hostPath mount of that directory could
make the kubelet serve any file.
"""

import html
from pathlib import Path
from urllib.parse import quote

from kubus.actors.kubelet.messages import NodeReply
from kubus.node.standard_paths import LOG_DIR
from kubus.path_checks import is_directory, is_regular_file

NODE_LOGS_URL_PREFIX = "/logs"
MAX_NODE_LOG_BYTES = 16 << 20  # larger files must be read on the node
TEXT, HTML = "text/plain; charset=utf-8", "text/html; charset=utf-8"


def is_logs_path(path: str) -> bool:
    return path == NODE_LOGS_URL_PREFIX or path.startswith(NODE_LOGS_URL_PREFIX + "/")


def serve_node_logs(path: str, root: Path = LOG_DIR) -> NodeReply:
    """Return the response for a `/logs` path: a directory listing or a file's content."""
    try:
        found = (root / path.removeprefix(NODE_LOGS_URL_PREFIX).strip("/")).resolve()
        if not found.is_relative_to(root.resolve()):
            return NodeReply(404, TEXT, b"404 page not found\n")
        if is_directory(found):
            return NodeReply(200, HTML, _directory_listing_html(found))
        if found.stat().st_size > MAX_NODE_LOG_BYTES:
            return NodeReply(413, TEXT, f"{found.name} has more than {MAX_NODE_LOG_BYTES >> 20} MiB\n".encode())
        return NodeReply(200, TEXT, found.read_bytes() if is_regular_file(found) else b"")
    except OSError, ValueError:  # a missing file or an invalid name
        return NodeReply(404, TEXT, b"404 page not found\n")


def _directory_listing_html(folder: Path) -> bytes:
    names = sorted(entry.name + ("/" if is_directory(entry) else "") for entry in folder.iterdir())
    return "\n".join(
        ["<pre>", *(f'<a href="{quote(name)}">{html.escape(name)}</a>' for name in names), "</pre>", ""]
    ).encode("utf-8", "replace")
