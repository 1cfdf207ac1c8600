"""Conversion of the kubelet's sandbox and container specs into the bodies of Docker's create requests.

The requests override the daemon's defaults wherever those would change how a Pod behaves: the log driver, the init
process, user namespace remapping and the image's health check.
"""

import json
import posixpath
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from kubus.actors.kubelet.docker.containers import SandboxMetadata
from kubus.actors.kubelet.logs.rotation import LogLimits
from kubus.actors.kubelet.runtime import pause_profile
from kubus.actors.kubelet.runtime.runtime import (
    POD_NAME_LABEL,
    POD_NAMESPACE_LABEL,
    POD_UID_LABEL,
    ContainerSecurity,
    ContainerSpec,
    Dns,
    Mount,
    NamespaceMode,
    Propagation,
    Resources,
    RuntimeRejectedError,
    SandboxSpec,
)
from kubus.actors.kubelet.runtime.runtime_specs import READONLY_PATHS, default_masked_paths
from kubus.path_checks import path_exists

PAUSE_USER_ID = 65535  # the user of upstream's pause image
PAUSE_OOM_SCORE_ADJ = -998  # as in Kubernetes, so that the kernel kills the pause process last
NO_HEALTH_CHECK = {"Test": ["NONE"]}
# A private mount has no entry. Docker then uses rprivate, or rslave for a parent of its own data directory.
_PROPAGATION_OPTIONS = {Propagation.HOST_TO_CONTAINER: "rslave", Propagation.BIDIRECTIONAL: "rshared"}


def sandbox_config(spec: SandboxSpec, image: str, cgroup_parent: str, *, may_lower_oom_score: bool) -> dict[str, Any]:
    """Return the config of a Pod's pause container. Raises RuntimeRejectedError if Docker cannot run the Pod.

    Only the Pod's identity is copied to the labels, because tools such as Compose act on the labels of containers.
    """
    if spec.first_host_id:
        raise RuntimeRejectedError("Docker does not support user namespaces for Pods; remove hostUsers: false")
    is_host_network = spec.network is NamespaceMode.NODE
    options = ["no-new-privileges"]
    if path_exists(pause_profile.SECCOMP_ACTIONS_PATH):
        options.append("seccomp=" + json.dumps(pause_profile.build_seccomp_profile()))
    identity = {POD_NAME_LABEL: spec.pod_name, POD_NAMESPACE_LABEL: spec.pod_namespace, POD_UID_LABEL: spec.pod_uid}
    return {
        "Image": image,
        "Hostname": spec.hostname,
        "User": _user(spec.security) if spec.security.run_as_user is not None else f"{PAUSE_USER_ID}:{PAUSE_USER_ID}",
        "Labels": identity,
        "NetworkDisabled": not is_host_network,  # Docker creates an empty network namespace for the CNI plugins
        "HostConfig": _common_host_config(cgroup_parent, spec.runtime_handler)
        | {
            "NetworkMode": "host" if is_host_network else "none",
            "UTSMode": "host" if is_host_network else "",
            "IpcMode": "host" if spec.ipc is NamespaceMode.NODE else "shareable",
            "PidMode": "host" if spec.pid is NamespaceMode.NODE else "",
            "Sysctls": dict(spec.sysctls),
            "LogConfig": {"Type": "none"},
            "SecurityOpt": options,
            "CpuShares": 2,
            "OomScoreAdj": PAUSE_OOM_SCORE_ADJ if may_lower_oom_score else 0,
        },
    }


def container_config(
    spec: ContainerSpec,
    sandbox_id: str,
    sandbox: SandboxMetadata,
    resolv_conf: Path,
    logs: LogLimits,
    *,
    may_lower_oom_score: bool,
) -> dict[str, Any]:
    """Return the config of a container that joins a sandbox. Raises RuntimeRejectedError or OSError."""
    if any(spec.resources.hugepage_limits.values()):
        raise RuntimeRejectedError("Docker cannot limit huge pages; remove the hugepages resources, or use containerd")
    shared, is_host_network = f"container:{sandbox_id}", sandbox.network is NamespaceMode.NODE
    own_pid_mode = f"container:{spec.target_id}" if spec.target_id else ""
    mounts = (Mount(str(resolv_conf), "/etc/resolv.conf", spec.security.readonly_rootfs), *spec.mounts)
    oom_score_adj = spec.resources.oom_score_adj
    return {
        "Image": spec.image_id or spec.image,
        "Entrypoint": list(spec.command) or None,
        "Cmd": list(spec.args) or None,
        "WorkingDir": spec.working_dir,
        "Env": [f"{name}={value}" for name, value in dict(spec.env).items()],
        "User": _user(spec.security),
        "Labels": dict(spec.labels),
        "OpenStdin": spec.stdin,
        "StdinOnce": spec.stdin_once,
        "Tty": spec.tty,
        "Healthcheck": NO_HEALTH_CHECK,
        "HostConfig": _common_host_config(sandbox.cgroup_parent, sandbox.runtime_handler)
        | resource_limits(spec.resources)
        | _security_settings(spec.security)
        | {
            "NetworkMode": "host" if is_host_network else shared,
            "UTSMode": "host" if is_host_network else "",
            "IpcMode": "host" if sandbox.ipc is NamespaceMode.NODE else shared,
            "PidMode": {NamespaceMode.NODE: "host", NamespaceMode.POD: shared}.get(sandbox.pid, own_pid_mode),
            "Mounts": _bind_mounts(mounts),
            "Devices": [
                {
                    "PathOnHost": device.host_path,
                    "PathInContainer": device.container_path,
                    "CgroupPermissions": device.permissions,
                }
                for device in spec.block_devices
            ],
            "LogConfig": {
                "Type": "json-file",
                "Config": {"max-size": str(logs.file_bytes), "max-file": str(logs.files), "compress": "false"},
            },
            "OomScoreAdj": oom_score_adj if may_lower_oom_score else max(0, oom_score_adj),
        },
    }


def _common_host_config(cgroup_parent: str, runtime_handler: str) -> dict[str, Any]:
    return {"CgroupParent": cgroup_parent, "Runtime": runtime_handler, "Init": False, "UsernsMode": "host"}


def resource_limits(resources: Resources) -> dict[str, int]:
    """Return a container's cgroup settings. The swap limit equals the memory limit, which disables swap."""
    return {
        "CpuShares": resources.cpu_shares,
        "CpuQuota": resources.cpu_quota_us,
        "CpuPeriod": resources.cpu_period_us if resources.cpu_quota_us else 0,
        "Memory": resources.memory_limit_bytes,
        "MemorySwap": resources.memory_limit_bytes,
    }


def _user(security: ContainerSecurity) -> str:
    user = security.run_as_username if security.run_as_user is None else str(security.run_as_user)
    return user if security.run_as_group is None else f"{user}:{security.run_as_group}"


def _security_settings(security: ContainerSecurity) -> dict[str, Any]:
    options = ["no-new-privileges"] if security.no_new_privileges else []
    if security.seccomp is None or security.seccomp.kind == "Unconfined" or security.privileged:
        options.append("seccomp=unconfined")
    elif security.seccomp.kind == "Localhost":
        options.append("seccomp=" + Path(security.seccomp.path).read_text(errors="replace"))
    if security.apparmor is not None and security.apparmor.kind != "RuntimeDefault":
        options.append("apparmor=" + (security.apparmor.path or "unconfined"))
    settings: dict[str, Any] = {
        "Privileged": security.privileged,
        "ReadonlyRootfs": security.readonly_rootfs,
        "GroupAdd": [str(group) for group in security.supplemental_groups],
        "SecurityOpt": options,
        # Docker lets an added capability win over the same dropped one, and the CRI does the opposite.
        "CapAdd": [name for name in security.add_capabilities if name not in security.drop_capabilities],
        "CapDrop": list(security.drop_capabilities),
    }
    if not security.privileged:
        settings["MaskedPaths"] = list(
            default_masked_paths() if security.masked_paths is None else security.masked_paths
        )
        settings["ReadonlyPaths"] = list(READONLY_PATHS if security.readonly_paths is None else security.readonly_paths)
    return settings


def _bind_mounts(mounts: Sequence[Mount]) -> list[dict[str, Any]]:
    """Convert mounts. Docker rejects two mounts with the same target, so the later mount replaces the earlier."""
    by_target = {posixpath.normpath("/" + mount.container_path.lstrip("/")): mount for mount in mounts}
    return [
        {
            "Type": "bind",
            "Source": mount.host_path,
            "Target": target,
            "ReadOnly": mount.readonly,
            "BindOptions": {
                "Propagation": _PROPAGATION_OPTIONS.get(mount.propagation, ""),
                "ReadOnlyNonRecursive": mount.readonly,  # Kubernetes' default, from which Docker 25 differs
            },
        }
        for target, mount in by_target.items()
    ]


def render_resolv_conf(dns: Dns) -> str:
    lines = [f"search {' '.join(dns.searches)}"] if dns.searches else []
    lines += [f"nameserver {server}" for server in dns.servers]
    lines += [f"options {' '.join(dns.options)}"] if dns.options else []
    return "".join(f"{line}\n" for line in lines)
