"""Tells the container of a node of the Docker provider which paths the Pods' volumes name.

The container then shares those files with the node, as `kubus.cluster.provider.shared_files` describes. A request is a
path, and the response is an error message, or empty.
"""

import os
import socket
from pathlib import Path

from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.node.standard_paths import KUBELET_ROOT
from kubus.path_checks import path_exists

SOCKET = KUBELET_ROOT / "namespaces" / "container-files.sock"  # other nodes do not have it
TIMEOUT_S = 5.0  # a long copy continues after this time, and the Pod tries again


def has_container(paths: KubeletPaths) -> bool:
    return paths.has_private_root and path_exists(SOCKET)


def share(paths: KubeletPaths, path: Path) -> None:
    """Blocks, and raises OSError."""
    if not has_container(paths):
        return
    with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as response:
        connection.settimeout(TIMEOUT_S)
        try:
            connection.connect(str(SOCKET))
            connection.sendall(os.fsencode(path))
            connection.shutdown(socket.SHUT_WR)
            failure = response.read().decode(errors="replace").strip()
        except OSError as error:
            failure = str(error)
    if failure:
        raise OSError(f"cannot share {path} with the node's Docker container: {failure}")
