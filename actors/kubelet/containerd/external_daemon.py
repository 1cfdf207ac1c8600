"""Inspection of an externally managed containerd: its cgroup driver, snapshotter and image directory.

containerd 2 reports the cgroup driver in the CRI's RuntimeConfig, and 1.x only in its verbose status. Other CRI
runtimes, such as CRI-O, are rejected because Kubus uses containerd's own services for events, streams and image layers.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from kubus.actors.kubelet.runtime.runtime import RuntimeRejectedError
from kubus.containerd.call import READ_TIMEOUT_S, Call
from kubus.containerd.proto import cri_pb2 as cri
from kubus.containerd.snapshotter import OVERLAYFS
from kubus.node.machine import parse_version

SNAPSHOTTER_DIR_PREFIX = "io.containerd.snapshotter.v1."  # prefix of a snapshotter's directory name


@dataclass(frozen=True, slots=True)
class ExternalContainerdInfo:
    images_dir: Path
    uses_systemd_driver: bool = False  # whether it uses the systemd cgroup driver
    snapshotter: str = OVERLAYFS


async def query_containerd_settings(call: Call) -> ExternalContainerdInfo:
    """Query a containerd's settings. Raises ContainerRuntimeError, or RuntimeRejectedError for another runtime."""
    await check_runtime_is_containerd(call)
    found = (await call("ImageFsInfo", cri.ImageFsInfoRequest(), READ_TIMEOUT_S)).image_filesystems
    if not found:
        raise RuntimeRejectedError("containerd did not report an image file system")
    images_dir = Path(found[0].fs_id.mountpoint)
    return ExternalContainerdInfo(images_dir, await _query_uses_systemd_cgroups(call), snapshotter_of(images_dir))


async def check_runtime_is_containerd(call: Call) -> None:
    """Raise RuntimeRejectedError if the runtime is not containerd."""
    found = await call("Version", cri.VersionRequest(version="v1"), READ_TIMEOUT_S)
    if found.runtime_name != "containerd":
        raise RuntimeRejectedError(
            f"{found.runtime_name} {found.runtime_version} listens at containerd_socket, and Kubus works with "
            "containerd only: name a containerd's socket, or none, so that Kubus starts its own"
        )


async def supports_cdi_device_names(call: Call) -> bool:
    """Return whether containerd resolves CDI device names itself, as version 2 does by default."""
    status = await call("Status", cri.StatusRequest(verbose=True), READ_TIMEOUT_S)
    found = await call("Version", cri.VersionRequest(version="v1"), READ_TIMEOUT_S)
    config = json.loads(status.info.get("config") or "{}")
    return bool(config.get("enableCDI")) and parse_version(f"v{found.runtime_version}") >= (2, 0)


async def _query_uses_systemd_cgroups(call: Call) -> bool:
    try:
        reply = await call("RuntimeConfig", cri.RuntimeConfigRequest(), READ_TIMEOUT_S)
    except RuntimeRejectedError:  # containerd 1.x has no such method
        status = await call("Status", cri.StatusRequest(verbose=True), READ_TIMEOUT_S)
        return uses_systemd_cgroups(json.loads(status.info.get("config") or "{}"))
    return bool(reply.HasField("linux") and reply.linux.cgroup_driver == cri.SYSTEMD)


def uses_systemd_cgroups(config: Mapping[str, Any]) -> bool:
    """Return whether the CRI plugin config of containerd 1.x selects the systemd cgroup driver."""
    containerd = config.get("containerd") or {}
    runtimes = containerd.get("runtimes") or {}
    default = runtimes.get(containerd.get("defaultRuntimeName") or "runc") or {}
    return bool((default.get("options") or {}).get("SystemdCgroup"))


def snapshotter_of(images_dir: Path) -> str:
    """Return the snapshotter that an image directory is named after, or else the default snapshotter."""
    name = images_dir.name
    return name.removeprefix(SNAPSHOTTER_DIR_PREFIX) if name.startswith(SNAPSHOTTER_DIR_PREFIX) else OVERLAYFS
