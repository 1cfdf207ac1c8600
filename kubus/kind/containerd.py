"""Translates the registry settings in `containerdConfigPatches`, and in the hosts.toml files that they name."""

import tomllib
from collections.abc import Sequence
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from kubus.api.registries import ANY_REGISTRY, LOOPBACK_HOSTS
from kubus.kind import settings
from kubus.kind.draft import Draft, Settings, host_file, leaves, merged, mount_source
from kubus.runtime.user_files.files import MAX_SETTINGS_BYTES, read_text

CRI_PLUGINS = ("io.containerd.grpc.v1.cri", "io.containerd.cri.v1.images", "io.containerd.cri.v1.runtime", "cri")
SETTINGS_ADVICE = "set it under registries in the file that $KUBUS_KIND_SETTINGS names"
# A mount at these paths configures the programs on a node of kind. In Kubus, only Pods would see it.
UNREAD_FILES = {
    "/var/lib/kubelet/config.json": f"use an image pull Secret, or {SETTINGS_ADVICE}",
    "/etc/containerd/config.toml": "use containerdConfigPatches",
    "/etc/kubernetes/manifests": "apply the Pods with kubectl",
}

Mounts = Sequence[tuple[str, str]]


def translate_patches(draft: Draft, patches: Sequence[str], mounts: Mounts) -> None:
    document: Settings = {}
    for index, text in enumerate(patches):
        with draft.translating(f"containerdConfigPatches[{index}]"):
            document = merged(document, _parse_toml(text))
    document.pop("version", None)
    for place, value in leaves(document):
        is_cri = len(place) > 2 and place[0] == "plugins" and place[1] in CRI_PLUGINS
        with draft.translating(name := f"containerdConfigPatches: {'.'.join(place[2:] if is_cri else place)}"):
            match place[2:] if is_cri else ():
                case ("registry", "mirrors", host, "endpoint"):
                    _add_mirrors(draft, host, settings.items(value))
                case ("registry", "configs", host, "tls", "insecure_skip_verify"):
                    _registry(draft, host)["insecure_skip_verify"] = settings.boolean(value)
                case ("registry", "configs", host, "tls", "ca_file" | "cert_file" | "key_file" as key):
                    _registry(draft, host)[key] = host_file(settings.text(value), mounts)
                case ("registry", "config_path"):
                    if value and not translate_hosts_files(draft, settings.text(value), mounts):
                        draft.warn(name, f"extraMounts puts no hosts.toml there; to add a registry, {SETTINGS_ADVICE}")
                case ("registry", *_):
                    raise ValueError(f"Kubus does not read it from a patch; {SETTINGS_ADVICE}")
                case ("sandbox_image",) | ("containerd", "snapshotter") | (*_, "runc", "options", "SystemdCgroup"):
                    draft.warn(name, "has no effect, because Kubus chooses the value that suits this machine")
                case _:
                    raise ValueError("Kubus applies only registry settings to containerd; remove it")
    for registry in draft.config["registries"].values():
        if registry.get("plain_http"):
            registry.pop("insecure_skip_verify", None)


def _parse_toml(text: str) -> Settings:
    try:
        return dict(merged({}, tomllib.loads(text)))
    except RecursionError:
        raise ValueError("the TOML is nested too deeply") from None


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
        hosts |= {path.name for path in Path(source).glob("*") if path.is_dir()}
    for host in sorted(hosts):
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
