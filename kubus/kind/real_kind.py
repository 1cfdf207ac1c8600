"""Looks for the clusters of the real kind, which Kubus must not change."""

import subprocess

from kubus.cluster.provider.docker import DAEMON_TIMEOUT_S
from kubus.cluster.provider.resources import KIND_CLUSTER_LABEL
from kubus.kind.local_images import PROVIDERS
from kubus.runtime.system.command import find_program


def why_cluster_may_exist(name: str, *, is_silence_enough: bool) -> str:
    """Return an empty string if no engine has a node of the cluster. Unless `is_silence_enough`, each must say so."""
    for engine in PROVIDERS:
        if (program := find_program(engine)) is None:
            continue
        words = [program, "ps", "--all", "--quiet", f"--filter=label={KIND_CLUSTER_LABEL}={name}"]
        try:
            nodes = subprocess.run(
                words, stdin=subprocess.DEVNULL, capture_output=True, timeout=DAEMON_TIMEOUT_S, check=True
            ).stdout
        except subprocess.SubprocessError, OSError:
            if is_silence_enough:
                continue
            return f"{engine} does not respond, and may have a cluster of that name"
        if nodes.strip():
            return f"{engine} has a cluster of that name, which this command did not create"
    return ""
