"""Warns when Pods on different nodes of one machine write to the same hostPath.

A node agent assumes that its directory belongs to its node, and two instances overwrite each other's state. Each Pod's
directory has a marker for each host path that it writes. It is created before the search, so of two Pods that start
together, at least one finds the other.
"""

import hashlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.volumes.private_root import is_kernel_path
from kubus.api.objects.pods import all_containers
from kubus.node.standard_paths import KUBELET_ROOT, NODE_DIRECTORIES
from kubus.path_checks import path_exists

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

MARKERS_DIR = "host-paths"  # in a Pod's directory
TYPES_WITHOUT_DATA = ("Socket", "CharDevice")


def record_written_host_paths(paths: KubeletPaths, pod: Pod) -> list[str]:
    """Record a Pod's writable host paths. Return a warning for each new one that other nodes have. Raises OSError."""
    warnings = []
    for path in _written_paths_of_machine(paths, pod):
        digest = hashlib.sha256(os.fsencode(path)).hexdigest()
        marker = paths.pod(pods.uid(pod)) / MARKERS_DIR / digest
        if path_exists(marker):
            continue
        marker.parent.mkdir(parents=True, exist_ok=True)
        marker.touch()
        nodes = paths.root.parent
        writers = {other.relative_to(nodes).parts[0] for other in nodes.glob(f"*/pods/*/{MARKERS_DIR}/{digest}")}
        if others := sorted(writers - {paths.root.name}):
            warnings.append(
                f"Pods on {', '.join(others)} can write to the same hostPath {path}, because these nodes share one "
                "machine. To give each node its own files, start the cluster with --private-host-paths."
            )
    return warnings


def _written_paths_of_machine(paths: KubeletPaths, pod: Pod) -> Iterator[Path]:
    own = NODE_DIRECTORIES if paths.has_namespaces else (KUBELET_ROOT,)
    for volume in pod["spec"].get("volumes") or ():
        if "hostPath" not in volume or volume["hostPath"].get("type") in TYPES_WITHOUT_DATA:
            continue
        mounts = (mount for container in all_containers(pod["spec"]) for mount in container.get("volumeMounts") or ())
        if any(mount["name"] == volume["name"] and not mount.get("readOnly") for mount in mounts):
            path = Path(os.path.realpath(volume["hostPath"]["path"]))
            if not is_kernel_path(path) and not any(map(path.is_relative_to, own)):
                yield path
