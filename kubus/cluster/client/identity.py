"""Selects the name and key with which the process supervisor and the command line authenticate to Kubus components.

On one machine, the permissions of the run directory control access. Between machines, a key identifies the caller. A
control-plane machine has a dedicated key for the command line. A worker machine uses a kubelet's key, which has only a
kubelet's permissions.
"""

from collections.abc import Collection
from pathlib import Path

from kubus.api.config import ClusterConfig
from kubus.bus import BadKeys, Client, Keyring, ZmqTransport
from kubus.cluster.keys import bus_keys

API_CLIENT_ROLES = ("cli", "kubelet", "proxy")  # roles that may call an API server, most privileged first


def create_bus_client(data_dir: Path, config: ClusterConfig, here: Collection[str], local_name: str) -> Client:
    """Return a message bus client. `local_name` is its sender name if the cluster runs on a single machine."""
    keyring = load_keyring(data_dir, config, here)
    return Client(keyring.name, ZmqTransport(keyring)) if keyring is not None else Client(local_name)


def load_keyring(data_dir: Path, config: ClusterConfig, here: Collection[str]) -> Keyring | None:
    """Return the keyring that authenticates calls to other machines, or None if this machine has no keyring."""
    if not any(node.address for node in config.nodes.values()):
        return None
    directory = bus_keys.key_directory(data_dir)
    for role in API_CLIENT_ROLES:
        for node in here or config.nodes:
            keyring = Keyring(directory, f"{role}@{node}")
            try:
                keyring.secret()
            except BadKeys:
                continue
            return keyring
    return None
