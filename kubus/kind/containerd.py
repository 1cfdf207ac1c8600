"""Translates the registry settings in `containerdConfigPatches`, and in the hosts.toml files that they name."""

import tomllib
from collections.abc import Sequence
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from kubus.api.registries import ANY_REGISTRY, LOOPBACK_HOSTS
from kubus.kind import settings
from kubus.kind.draft import HOSTS_DIRECTORY, Draft, Settings, host_file, leaves, mount_source
from kubus.path_checks import is_directory
from kubus.runtime.user_files.files import MAX_SETTINGS_BYTES, read_text, shorten

CRI_PLUGINS = ("io.containerd.grpc.v1.cri", "io.containerd.cri.v1.images", "io.containerd.cri.v1.runtime", "cri")
SETTINGS_ADVICE = "set it under registries in the file that $KUBUS_KIND_SETTINGS names"
# A mount at these paths configures the programs on a node of kind. In Kubus, only Pods would see it.
UNREAD_FILES = {
    "/var/lib/kubelet/config.json": f"use an image pull Secret, or {SETTINGS_ADVICE}",
    "/etc/containerd/config.toml": "use containerdConfigPatches",
}
MAX_DOTS_PER_LINE = 64  # tomllib needs quadratic time and memory for a dotted key; real keys have about ten parts
MAX_TOML_DEPTH = 32  # as for other settings
# The values that describe Kubus' containerd, by the last parts of the key.
FIXED: dict[tuple[str, ...], Any] = {
    ("enable_cdi",): True,
    ("cdi_spec_dirs",): ["/etc/cdi", "/var/run/cdi"],
    ("enable_unprivileged_ports",): True,
    ("enable_unprivileged_icmp",): True,
    ("enable_selinux",): False,
    ("device_ownership_from_security_context",): False,
    ("io.containerd.nri.v1.nri", "disable"): True,
    ("runtimes", "runc", "runtime_type"): "io.containerd.runc.v2",
}
# Keys that affect only speed, disk usage or diagnostics, or that adapt containerd to its machine.
TUNING_KEYS = frozenset({
    "sandbox_image", "snapshotter", "SystemdCgroup", "discard_unpacked_layers", "disable_snapshot_annotations",
    "max_concurrent_downloads", "image_pull_progress_timeout", "image_pull_with_sync_fs", "use_local_image_pull",
    "restrict_oom_score_adj", "disable_apparmor", "disable_hugetlb_controller", "tolerate_missing_hugetlb_controller",
    "tolerate_missing_hugepages_controller", "stats_collect_period", "stream_idle_timeout", "oom_score",
})  # fmt: skip
TUNING_TABLES = frozenset({"debug", "timeouts", "io.containerd.gc.v1.scheduler", "pinned_images"})

Mounts = Sequence[tuple[str, str]]


def translate_patches(draft: Draft, patches: Sequence[str], mounts: Mounts) -> str:
    """Return the path of containerd's socket, or "" if the patches do not set it."""
    document: Settings = {}
    socket = ""
    for index, text in enumerate(patches):
        with draft.translating(f"containerdConfigPatches[{index}]"):
            draft.spend(len(text))
            _merge_tables(document, _parse_toml(text))
    document.pop("version", None)
    for place, value in leaves(document):
        is_cri = len(place) > 2 and place[0] == "plugins" and place[1] in CRI_PLUGINS
        key_path = shorten(".".join(map(shorten, place[2:] if is_cri else place)))
        with draft.translating(name := f"containerdConfigPatches: {key_path}"):
            match place[2:] if is_cri else ():
                case ("registry", "mirrors", host, "endpoint"):
                    _add_mirrors(draft, host, settings.items(value))
                case ("registry", "configs", host, "tls", "insecure_skip_verify"):
                    _registry(draft, host)["insecure_skip_verify"] = settings.boolean(value)
                case ("registry", "configs", host, "tls", "ca_file" | "cert_file" | "key_file" as key):
                    draft.spend(len(mounts))
                    _registry(draft, host)[key] = host_file(settings.text(value), mounts)
                case ("registry", "config_path") if value == HOSTS_DIRECTORY:
                    pass  # each node reads that directory, into which a Pod or a script can write
                case ("registry", "config_path"):
                    if value and not translate_hosts_files(draft, settings.text(value), mounts):
                        draft.warn(name, f"extraMounts puts no hosts.toml there; to add a registry, {SETTINGS_ADVICE}")
                case ("registry", *_):
                    raise ValueError(f"Kubus does not read it from a patch; {SETTINGS_ADVICE}")
                case () if place == ("grpc", "address"):
                    socket = settings.socket_path(value)
                case _:
                    _check_other_setting(draft, name, place, value)
    for registry in draft.config["registries"].values():
        if registry.get("plain_http"):
            registry.pop("insecure_skip_verify", None)
    return socket


def _check_other_setting(draft: Draft, name: str, place: tuple[str, ...], value: Any) -> None:
    is_default_runtime = place[-1] == "default_runtime_name" and value in ("runc", "crun")
    if place[-1] in TUNING_KEYS or not TUNING_TABLES.isdisjoint(place) or is_default_runtime:
        draft.warn(name, "has no effect, because Kubus chooses the value that suits this machine")
    elif not any(place[-len(end) :] == end and value == fixed for end, fixed in FIXED.items()):
        raise ValueError("Kubus applies only registry settings to containerd; remove it")


def _parse_toml(text: str) -> Settings:
    if any(line.count(".") > MAX_DOTS_PER_LINE for line in text.split("\n")):
        raise ValueError(f"a line has more than {MAX_DOTS_PER_LINE} dots; split it")
    try:
        return tomllib.loads(text)
    except RecursionError:
        raise ValueError("the TOML is nested too deeply") from None


def _merge_tables(target: Settings, patch: Settings, depth: int = 0) -> None:
    if depth > MAX_TOML_DEPTH:
        raise ValueError("the TOML is nested too deeply")
    for key, value in patch.items():
        if not isinstance(value, dict):
            target[key] = value
            continue
        if not isinstance(target.get(key), dict):
            target[key] = {}
        _merge_tables(target[key], value, depth + 1)


def _registry(draft: Draft, host: str) -> Settings:
    registry: Settings = draft.config["registries"].setdefault(host, {})
    return registry


def _add_mirrors(draft: Draft, host: str, endpoints: Sequence[str]) -> None:
    registry, mirrors = _registry(draft, host), []
    for url in (endpoint if "://" in endpoint else f"https://{endpoint}" for endpoint in endpoints):
        parts = urlsplit(url)
        name = parts.hostname or ""
        is_container = name == "host.docker.internal" or not (name in LOOPBACK_HOSTS or {".", ":"} & set(name))
        if is_container and host.partition(":")[0] in LOOPBACK_HOSTS:
            # kind's recipe for a local registry. Kubus' nodes reach the port that the container publishes.
            draft.warn(f"the mirror {url}", f"nodes are not on a Docker network, and pull from {host} directly")
            registry["plain_http"] = parts.scheme == "http"
            continue
        if is_container:
            draft.warn(f"the mirror {url}", f"this machine must resolve {name}; for a container, use localhost:PORT")
        if parts.netloc == host and len(endpoints) == 1 and not parts.path.strip("/"):
            registry["plain_http"] = parts.scheme == "http"
        else:
            mirrors.append(url)
    registry["mirrors"] = mirrors


def translate_hosts_files(draft: Draft, directory: str, mounts: Mounts) -> bool:
    """Translate the hosts.toml files that are mounted below a directory of the node. Return whether there are any."""
    targets = (Path(target).relative_to(directory) for _, target in mounts if Path(target).is_relative_to(directory))
    hosts = {target.parts[0] for target in targets if target.parts}
    if source := mount_source(directory, mounts):
        hosts |= {path.name for path in Path(source).glob("*") if is_directory(path)}
    for host in sorted(hosts):
        draft.spend(len(mounts))
        with draft.translating(node_path := f"{directory}/{host}/hosts.toml"):
            try:
                document = _parse_toml(read_text(Path(host_file(node_path, mounts)), MAX_SETTINGS_BYTES))
            except OSError as error:
                raise ValueError(f"cannot read {error.filename}: {error.strerror}") from error
            _translate_hosts_file(draft, Path(directory, host), document, mounts)
    return bool(hosts)


def _translate_hosts_file(draft: Draft, directory: Path, document: Settings, mounts: Mounts) -> None:
    host = ANY_REGISTRY if directory.name == "_default" else directory.name
    endpoints: Any = document.pop("host", {})
    if not isinstance(endpoints, dict) or not all(isinstance(options, dict) for options in endpoints.values()):
        raise ValueError("expected a table for each host")
    server = settings.text(document.pop("server", ""))
    _add_mirrors(draft, host, list(dict.fromkeys(filter(None, [*endpoints, server]))))
    for url, options in (*endpoints.items(), (server or host, document)):
        address = url.split("://")[-1].partition("/")[0]
        for key, value in options.items():
            if key == "skip_verify":
                if not url.startswith("http://"):
                    _registry(draft, address)["insecure_skip_verify"] = settings.boolean(value)
            elif key == "ca":
                _registry(draft, address)["ca_file"] = host_file(str(directory / settings.text(value)), mounts)
            elif key != "capabilities" or not {"pull", "resolve"} <= set(settings.items(value)):
                raise ValueError(f"Kubus does not read {key} from this file; {SETTINGS_ADVICE}")


def reject_unread_files(draft: Draft, mounts: Mounts) -> None:
    for _, target in mounts:
        for path, advice in UNREAD_FILES.items():
            if Path(target).is_relative_to(path):
                draft.reject(f"extraMounts: {target}", f"Kubus' nodes do not read this path; {advice}")
        if Path(target).is_relative_to("/var/lib/containerd") or "local-path-provisioner" in target:
            draft.warn(f"extraMounts: {target}", "images and volumes stay in the cluster, and are deleted with it")
        elif target.startswith(("/etc/ssl/certs", "/usr/local/share/ca-certificates")):
            draft.warn(f"extraMounts: {target}", f"image pulls use this machine's CAs; for another, {SETTINGS_ADVICE}")
