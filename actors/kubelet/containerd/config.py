"""Rendering of containerd's config.toml for one node.

Each release gets its own format version and keys, because containerd ignores a key that it does not know. Every path
that would be shared with another containerd on the machine is overridden. containerd accepts unknown names among the
disabled plugins, so one list works for all versions.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from kubus.containerd.handlers import OciRuntime, OciRuntimes
from kubus.containerd.installed_runtimes import RUNC_SHIM_TYPE
from kubus.containerd.paths import ContainerdPaths
from kubus.containerd.registries import PARALLEL_DOWNLOADS
from kubus.containerd.snapshotter import OVERLAYFS
from kubus.containerd.toml import to_toml, to_toml_table
from kubus.node.images.image_names import PAUSE_IMAGE
from kubus.node.standard_paths import CNI_BIN_DIR, REGISTRY_HOSTS_DIR

FORMAT_VERSIONS = {2: (0, 0), 3: (2, 0), 4: (2, 3)}  # the first release that gets each version of the format

# Unneeded plugins. Each costs memory or startup time, and the snapshotters log errors on most file systems.
DISABLED_PLUGINS = (
    "io.containerd.snapshotter.v1.aufs",
    "io.containerd.snapshotter.v1.blockfile",
    "io.containerd.snapshotter.v1.btrfs",
    "io.containerd.snapshotter.v1.devmapper",
    "io.containerd.snapshotter.v1.erofs",
    "io.containerd.snapshotter.v1.zfs",
    "io.containerd.internal.v1.restart",
    "io.containerd.monitor.container.v1.restart",
    "io.containerd.internal.v1.tracing",
    "io.containerd.tracing.processor.v1.otlp",
    "io.containerd.nri.v1.nri",
)

MAX_LOG_LINE_BYTES = 16 * 1024  # the kubelet's log format splits longer lines into partial ones
# Another containerd on the same root holds the database lock. An exiting one releases it quickly. Otherwise it is
# better to fail with an error than to wait forever, which is the default.
METADATA_LOCK_WAIT = "10s"


@dataclass(frozen=True, slots=True)
class MachineFeatures:
    """The properties of the machine that affect containerd's configuration."""

    containerd_version: tuple[int, int]
    cni_bin_dirs: Sequence[str]
    may_lower_oom_score: bool  # CAP_SYS_RESOURCE; without it, a negative oom_score_adj makes containers fail to start
    apparmor: bool = True
    handlers: OciRuntimes = OciRuntimes()
    cgroups: bool = True
    snapshotter: str = OVERLAYFS
    has_private_root: bool = False  # whether the node has its own /etc


def render_config(paths: ContainerdPaths, machine: MachineFeatures) -> str:
    """Return containerd's config.toml."""
    version = max(number for number, release in FORMAT_VERSIONS.items() if machine.containerd_version >= release)
    tree: dict[str, Any] = {
        "version": version,
        "root": str(paths.root),
        "state": str(paths.state_dir),
        "disabled_plugins": list(DISABLED_PLUGINS),
        "imports": [],
        "debug": {"level": "warn"},
        "timeouts": {'"io.containerd.timeout.bolt.open"': METADATA_LOCK_WAIT},
    }
    plugins = _plugin_tables_v3(paths, machine) if version >= 3 else _plugin_tables_v2(paths, machine)
    return (
        "# Regenerated at each start: edits are lost.\n"
        + to_toml(tree)
        + "".join(to_toml_table(*item) for item in (*_server_tables(paths, version), *plugins))
    )


def _server_tables(paths: ContainerdPaths, version: int) -> list[tuple[str, dict[str, Any]]]:
    if version < 4:
        return [("grpc", {"address": str(paths.socket)})]
    # In format 4, the address of the shims' socket no longer follows that of gRPC, and defaults to the system's.
    return [
        ("plugins.'io.containerd.server.v1.grpc'", {"address": str(paths.socket)}),
        ("plugins.'io.containerd.server.v1.ttrpc'", {"address": f"{paths.socket}.ttrpc"}),
    ]


def _common_cri_settings(paths: ContainerdPaths, machine: MachineFeatures) -> dict[str, Any]:
    return {
        "restrict_oom_score_adj": not machine.may_lower_oom_score,
        "disable_apparmor": not machine.apparmor,
        "netns_mounts_under_state_dir": not paths.has_namespaces,
        "max_container_log_line_size": MAX_LOG_LINE_BYTES,
        "tolerate_missing_hugetlb_controller": True,
        "enable_unprivileged_ports": True,
        "enable_unprivileged_icmp": True,
    }


def _runtime_handler_tables(
    parent_table: str, paths: ContainerdPaths, machine: MachineFeatures
) -> list[tuple[str, dict[str, Any]]]:
    """Return a TOML table for each runtime handler. `parent_table` is the name of their parent table."""
    tables: list[tuple[str, dict[str, Any]]] = []
    like_runc = list(machine.handlers.all)
    for runtime in machine.handlers.installed:
        if runtime.shim_type == RUNC_SHIM_TYPE:
            like_runc.append(OciRuntime(runtime.name, runtime.program))
            continue
        # Such a runtime has its own kernel, which a privileged container must not leave through the machine's disks.
        shim: dict[str, Any] = {
            "runtime_type": runtime.shim_type,
            "runtime_path": runtime.program,
            "privileged_without_host_devices": True,
        }
        if runtime.name.partition("-")[0] == "kata":  # its own config says which of these a Pod may set
            shim["pod_annotations"] = ["io.katacontainers.*"]
        tables.append((f"{parent_table}.runtimes.{runtime.name}", shim))
    for handler in like_runc:
        path = f"{parent_table}.runtimes.{handler.name}"
        tables += [
            (path, {"runtime_type": RUNC_SHIM_TYPE}),
            (f"{path}.options", _runtime_handler_options(paths, handler)),
        ]
    return tables


def _runtime_handler_options(paths: ContainerdPaths, handler: OciRuntime) -> dict[str, Any]:
    """Return containerd's options for an OCI runtime, with a state directory that no other containerd shares."""
    options = {"SystemdCgroup": False, "Root": str(paths.runtime_state_dir(handler.name))}
    return {**options, "BinaryName": handler.program} if handler.program else options


def _plugin_tables_v2(paths: ContainerdPaths, machine: MachineFeatures) -> list[tuple[str, dict[str, Any]]]:
    cri = 'plugins."io.containerd.grpc.v1.cri"'
    return [
        (
            cri,
            {
                **_common_cri_settings(paths, machine),
                **({} if machine.cgroups else {"disable_cgroup": True}),
                "sandbox_image": PAUSE_IMAGE,
                "max_concurrent_downloads": PARALLEL_DOWNLOADS,
                "stream_server_address": "127.0.0.1",
                "stream_server_port": "0",
            },
        ),
        (f"{cri}.cni", _cni_settings(paths, machine)),
        (f"{cri}.containerd", {"snapshotter": machine.snapshotter, "default_runtime_name": machine.handlers.default}),
        *_runtime_handler_tables(f"{cri}.containerd", paths, machine),
        (f"{cri}.registry", _registry_settings(paths, machine)),
    ]


def _plugin_tables_v3(paths: ContainerdPaths, machine: MachineFeatures) -> list[tuple[str, dict[str, Any]]]:
    runtime = "plugins.'io.containerd.cri.v1.runtime'"
    images = "plugins.'io.containerd.cri.v1.images'"
    # Since 2.1, pulls use the transfer service by default, which unpacks only for overlayfs.
    pulls = {"use_local_image_pull": True} if machine.containerd_version >= (2, 1) else {}
    return [
        (images, {"snapshotter": machine.snapshotter, "max_concurrent_downloads": PARALLEL_DOWNLOADS, **pulls}),
        (f"{images}.pinned_images", {"sandbox": PAUSE_IMAGE}),
        (f"{images}.registry", _registry_settings(paths, machine)),
        (runtime, _common_cri_settings(paths, machine)),
        (f"{runtime}.cni", _cni_settings(paths, machine)),
        (f"{runtime}.containerd", {"default_runtime_name": machine.handlers.default}),
        *_runtime_handler_tables(f"{runtime}.containerd", paths, machine),
        (
            "plugins.'io.containerd.grpc.v1.cri'",
            {"disable_tcp_service": True, "stream_server_address": "127.0.0.1", "stream_server_port": "0"},
        ),
    ]


def _registry_settings(paths: ContainerdPaths, machine: MachineFeatures) -> dict[str, Any]:
    """At each pull, containerd uses the first directory that knows the registry.

    The generated files stay out of the standard directory, because mirrors that run on nodes replace all its content.
    """
    directories = [paths.registry_hosts, *([REGISTRY_HOSTS_DIR] if machine.has_private_root else [])]
    return {"config_path": ":".join(map(str, directories))}


def _cni_settings(paths: ContainerdPaths, machine: MachineFeatures) -> dict[str, Any]:
    has_list = machine.containerd_version >= (2, 1)  # 2.4 no longer reads `bin_dir`
    bin_dirs = [str(CNI_BIN_DIR)] if paths.has_namespaces else list(machine.cni_bin_dirs)
    plugins = {"bin_dirs": bin_dirs} if has_list else {"bin_dir": bin_dirs[0]}
    return {**plugins, "conf_dir": str(paths.cni_conf_in_node), "max_conf_num": 1}
