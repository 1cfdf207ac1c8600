"""The Secrets that record which nodes on other machines joined, or were removed, while the cluster was running.

Each node has a Secret kube-system/kubus-node-NAME with its config and its trusted and revoked bus keys. Every
control-plane node can read these, even if it was down during the change. As with bootstrap tokens, a user who can write
these Secrets can admit machines as nodes, but cannot grant them any other access.
"""

import base64
import binascii

import msgspec

from kubus.api.addresses import MASTER_ROLES
from kubus.api.config import NodeConfig
from kubus.api.meta import Object
from kubus.bus.keys import ACTOR_NAME_PATTERN, is_z85_key
from kubus.runtime.objects import ReadOnlyObject

NAMESPACE = "kube-system"
TYPE = "kubus.io/node"
PREFIX = "kubus-node-"  # prefix of the Secret names
_SECRET_DATA_KEY = "node.json"  # key in the Secret's data
CONTROL_PLANE_ONLY_ROLES = MASTER_ROLES | {"cli", "supervisor"}  # roles whose keys are more privileged than a node's


class JoinedNode(msgspec.Struct, frozen=True, omit_defaults=True):
    """The config and credentials of a node that joined from another machine."""

    config: NodeConfig | None = None  # None if the node was removed
    keys: dict[str, str] = {}  # public keys by actor name
    void_keys: list[str] = []  # revoked keys from the node's earlier joins
    void_before: float = 0.0  # client certificates issued up to this Unix time are revoked


def secret_name(node: str) -> str:
    return f"{PREFIX}{node}"


def secret_of(node: str, known: JoinedNode) -> Object:
    """Return the Secret that stores the config and bus keys of a node that joined from another machine."""
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": secret_name(node), "namespace": NAMESPACE},
        "type": TYPE,
        "data": {_SECRET_DATA_KEY: base64.b64encode(msgspec.json.encode(known)).decode()},
    }


def node_from_secret(secret: ReadOnlyObject) -> JoinedNode | None:
    """Decode a node's record from a Secret, or return None if the Secret is corrupt or has another type.

    Keys that a node is not allowed to have are omitted.
    """
    node = secret["metadata"]["name"].removeprefix(PREFIX)
    if secret.get("type") != TYPE:
        return None
    try:
        content = base64.b64decode((secret.get("data") or {}).get(_SECRET_DATA_KEY) or "", validate=True)
        known = msgspec.json.decode(content, type=JoinedNode)
    except binascii.Error, msgspec.MsgspecError:
        return None
    keys = {name: key for name, key in known.keys.items() if _is_bus_key_allowed_for_node(node, name, key)}
    return msgspec.structs.replace(known, keys=keys)


def _is_bus_key_allowed_for_node(node: str, name: str, key: str) -> bool:
    role, _, place = name.partition("@")
    return (
        place == node
        and role not in CONTROL_PLANE_ONLY_ROLES
        and bool(ACTOR_NAME_PATTERN.fullmatch(name))
        and is_z85_key(key.encode())
    )
