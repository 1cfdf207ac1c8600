"""Calls of the CNI plugins, for a container runtime that does not call them itself.

The protocol is described at https://www.cni.dev/docs/spec/. Kubus' network configuration has a single plugin.
"""

import asyncio
import json
import os
import subprocess
from pathlib import Path

from kubus.actors.kubelet.network.network import NetworkSetupError
from kubus.actors.kubelet.network.podnetwork import CONFLIST_NAME
from kubus.node.machine import cni_search_path, find_cni_dir

PLUGIN_TIMEOUT_S = 120.0  # the upstream kubelet's timeout for runtime calls
POD_INTERFACE = "eth0"


async def attach_sandbox(conf_dir: Path, sandbox_id: str, namespace: Path) -> list[str]:
    """Connect a network namespace to the Pod network, and return its IP addresses. Raises NetworkSetupError."""
    result = json.loads(await asyncio.to_thread(_run_plugin, "ADD", conf_dir, sandbox_id, namespace))
    return [entry["address"].partition("/")[0] for entry in result["ips"]]


async def detach_sandbox(conf_dir: Path, sandbox_id: str, namespace: Path | None) -> None:
    """Release a sandbox's IP addresses, and delete its interface if the namespace still exists. Idempotent."""
    await asyncio.to_thread(_run_plugin, "DEL", conf_dir, sandbox_id, namespace)


def _run_plugin(command: str, conf_dir: Path, sandbox_id: str, namespace: Path | None) -> str:
    plugin_dir = find_cni_dir()
    if plugin_dir is None:
        raise NetworkSetupError(f"the CNI plugins were not found in any of {', '.join(cni_search_path())}")
    variables = {
        "CNI_COMMAND": command,
        "CNI_CONTAINERID": sandbox_id,
        "CNI_NETNS": str(namespace or ""),
        "CNI_IFNAME": POD_INTERFACE,
        "CNI_PATH": plugin_dir,
    }
    try:
        network = json.loads((conf_dir / CONFLIST_NAME).read_bytes())
        (plugin,) = network.pop("plugins")
        done = subprocess.run(
            [os.path.join(plugin_dir, plugin["type"])],
            input=json.dumps(network | plugin),
            env=os.environ | variables,
            capture_output=True,
            text=True,
            timeout=PLUGIN_TIMEOUT_S,
        )
    except (OSError, ValueError, subprocess.TimeoutExpired) as error:
        raise NetworkSetupError(f"CNI {command} failed: {error}") from error
    if done.returncode:  # a plugin reports its error on stdout
        raise NetworkSetupError(f"CNI {command} failed: {' '.join((done.stdout or done.stderr).split())}")
    return done.stdout
