"""Removal of CNI state files that a crash has corrupted.

If containerd is killed while it writes libcni's cached result, it can never tear down that sandbox's network ("failed
to get network cached result: unexpected end of JSON input"). Teardown works without the file, because plugins find
their resources by sandbox ID. The driver therefore deletes the corrupt file and retries.
"""

import contextlib
import fcntl
import json
from pathlib import Path

CNI_RESULT_CACHE_DIR = Path("/var/lib/cni/results")  # NETWORK-SANDBOX-INTERFACE


def delete_corrupt_cni_cache(sandbox_id: str, records: Path = CNI_RESULT_CACHE_DIR) -> bool:
    """Delete a sandbox's corrupt CNI cache files, and return whether there were any."""
    broken = [path for path in records.glob(f"*-{sandbox_id}-*") if not _is_valid_cni_result(path)]
    for path in broken:
        path.unlink(missing_ok=True)
    return bool(broken)


def delete_empty_ipam_leases(addresses: Path) -> None:
    """Delete the empty lease files of the host-local IPAM plugin.

    After a power loss, a lease file can lack its sandbox ID, so its address would never be released. `addresses` holds
    one directory per network, each with the plugin's lock file.
    """
    for folder in addresses.glob("*/"):
        with open(folder / "lock", "a") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            for lease in (*folder.glob("*.*.*.*"), *folder.glob("*:*")):
                if not lease.stat().st_size:
                    lease.unlink()


def _is_valid_cni_result(path: Path) -> bool:
    with contextlib.suppress(FileNotFoundError):  # a file that was just removed is harmless
        try:
            return isinstance(json.loads(path.read_bytes()), dict)
        except ValueError:
            return False
    return True
