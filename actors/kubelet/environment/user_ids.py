"""Allocation of host UID ranges for Pods with user namespaces (`hostUsers: false`).

Each Pod gets an exclusive range of 65,536 IDs. As in the upstream kubelet, the range is recorded in the Pod's
directory, so it survives restarts and is freed with that directory. The first range depends on a hash of the node's
identity, so that clusters on the same machine rarely overlap.
"""

import json
import zlib

from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.path_checks import is_directory

UID_RANGE_SIZE = 1 << 16
UID_RANGE_COUNT = (1 << 16) - 1  # the ranges in 32 bits, excluding the last (ID -1); the first is the host's
RANGES_PER_NODE_OFFSET = 256  # the spacing of different nodes' first ranges; more than a node has Pods


class NoFreeIdRangeError(Exception):
    """An error for a node that has no free UID range."""


class UidRangeAllocator:
    def __init__(self, paths: KubeletPaths, owner: str):
        """Create the allocator. `owner` identifies the node, so that nodes on one machine start at different ranges."""
        self._paths = paths
        self._begin = (
            1 + zlib.crc32(owner.encode()) % (UID_RANGE_COUNT // RANGES_PER_NODE_OFFSET - 1) * RANGES_PER_NODE_OFFSET
        )

    def first_host_uid(self, uid: str) -> int:
        """Return a Pod's first host UID, allocating a range on first use. Raises `NoFreeIdRangeError` or `OSError`."""
        known = self._read_first_host_uid(uid)
        if known:
            return known
        pods = self._paths.pods
        taken = {self._read_first_host_uid(path.name) for path in pods.iterdir()} if is_directory(pods) else set()
        candidates = ((self._begin + number) % UID_RANGE_COUNT * UID_RANGE_SIZE for number in range(UID_RANGE_COUNT))
        first = next((each for each in candidates if each and each not in taken), 0)
        if not first:
            raise NoFreeIdRangeError("this node has no free UID range for a Pod with hostUsers: false")
        mapping = [{"hostId": first, "containerId": 0, "length": UID_RANGE_SIZE}]
        path = self._paths.user_namespace_file(uid)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(json.dumps({"uidMappings": mapping, "gidMappings": mapping}))
        return first

    def _read_first_host_uid(self, uid: str) -> int:
        """Return the first host UID recorded for a Pod, or 0."""
        try:
            return int(json.loads(self._paths.user_namespace_file(uid).read_bytes())["uidMappings"][0]["hostId"])
        except FileNotFoundError, NotADirectoryError, ValueError:
            return 0
