"""The inventory of a cluster's state: every path in a data directory, and every config key that names a file.

Snapshots, restores, forks, purges and image garbage collection all decide from these declarations. State is
*recreatable* if a cluster that starts without it has lost nothing. All other state, including any path that is not
declared, is either saved in a snapshot or named as left out. The declarations also cover earlier releases.
"""

import enum
import os
import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path, PurePath
from typing import NamedTuple

from kubus.path_checks import check_link, find_paths, is_directory


class Saved(enum.Enum):
    """How a path of the data directory gets into a snapshot."""

    AS_FILES = enum.auto()  # always, byte for byte
    AS_RECORD = enum.auto()  # always; a restore writes it for the config and the nodes that it restores
    AS_DATASTORE = enum.auto()  # always, as one consistent copy for all members
    WITH_VOLUMES = enum.auto()
    WITH_IMAGES = enum.auto()
    NEVER = enum.auto()


class Forked(enum.Enum):
    """What a fork does with a path of the data directory."""

    AS_SAVED = enum.auto()  # as a snapshot with volumes and images
    COPIED = enum.auto()  # although no snapshot contains it
    OMITTED = enum.auto()  # the copy creates its own


class StatePath(NamedTuple):
    """The declaration of a path and of everything below it that has no declaration of its own."""

    pattern: str  # relative to the data directory; `*` matches within one component
    description: str
    is_recreatable: bool = False
    saved: Saved = Saved.NEVER
    forked: Forked = Forked.AS_SAVED
    is_parent: bool = False  # declares only the directory itself; each of its entries needs a declaration


def _recreatable(description: str, *patterns: str) -> Iterator[StatePath]:
    return (StatePath(pattern, description, is_recreatable=True) for pattern in patterns)


_STATELESS_ROLES = ("apiserver", "balancer", "controller-manager", "dns", "kubelet", "proxy", "scheduler")

KEYS = StatePath("pki", "keys and certificates", saved=Saved.AS_FILES)
PENDING_IMAGES = StatePath("nodes/image-*.tar", "images of removed nodes", saved=Saved.WITH_IMAGES)
IMAGE_RECORDS = StatePath("nodes/*/image_manager", "the origin of each image", saved=Saved.WITH_IMAGES)
NODE_ROOT = StatePath("nodes/*/rootfs", "data of a node's hostPath and local volumes", saved=Saved.WITH_VOLUMES)
NODE_LAYOUT = StatePath("nodes/*/rootfs.json", "what Kubus put into a node's root directory", is_recreatable=True)
NODE_LOGS = StatePath("nodes/*/logs/*", "files that Pods wrote to a node's /var/log", saved=Saved.WITH_VOLUMES)
REGISTRY_HOSTS = StatePath("nodes/*/containerd/certs.d/*", "settings of an image registry")
SNAPSHOT_SERIES = StatePath("snapshot-series", "the ID of a restored cluster's snapshots", is_recreatable=True)
EMPTY_KIND_NAME = StatePath("empty-kind-name", "the marker of an unnamed kind cluster", is_recreatable=True)
KIND_CREATOR = StatePath("kind-creator", "the suite that created a kind cluster", is_recreatable=True)
ENCRYPTION_IN_USE = StatePath("actors/apiserver@*/encrypts", "the marker of encryption at rest", is_recreatable=True)
REQUESTED_CONFIG = StatePath("asked.json", "the requested config, which this machine cannot run", forked=Forked.OMITTED)
OBJECT_HISTORY = StatePath("actors/apiserver@*/history", "the object history", forked=Forked.COPIED)
ROSTER_COPY = StatePath("cache/roster", "the last known control-plane nodes", is_recreatable=True)
CUSTOM_ACTOR_FILES = StatePath("actors/*@*", "files of a custom actor")
UNDECLARED = StatePath("", "not created by Kubus")

# The longest pattern that matches applies. Among patterns of equal length, the first applies.
DATA_DIRECTORY = (
    KEYS,
    # With keys of its own, a fork rejects the clients of the original. It also replaces the CAs in pki/.
    StatePath("pki/etcd", "certificates of the etcd API", saved=Saved.AS_FILES, forked=Forked.OMITTED),
    StatePath("pki/bus", "keys of the message bus", saved=Saved.AS_FILES, forked=Forked.OMITTED),
    StatePath("time-offset", "how far time has been advanced", saved=Saved.AS_FILES),
    StatePath("cluster.json", "the config", saved=Saved.AS_RECORD),
    StatePath("here.json", "the names of this machine's nodes", saved=Saved.AS_RECORD),
    REQUESTED_CONFIG,
    StatePath("docker.json", "the identity of the cluster's containers", forked=Forked.OMITTED),
    StatePath("volumes", "data of PersistentVolumes", saved=Saved.WITH_VOLUMES),
    StatePath("replaced", "data that a reset, a join or a restore replaced"),
    StatePath("actors", "API objects and files of actors", is_parent=True),
    StatePath("actors/state@*", "API objects", saved=Saved.AS_DATASTORE),
    *(StatePath(f"actors/{role}@*", "files of a component", is_parent=True) for role in _STATELESS_ROLES),
    OBJECT_HISTORY,
    ENCRYPTION_IN_USE,
    *_recreatable("the last served Kubernetes version", "actors/apiserver@*/kubernetes-version"),
    *_recreatable("chosen ports", "actors/apiserver@*/endpoint", "actors/balancer@*/endpoint"),
    *_recreatable("chosen ports", "actors/proxy@*/localhost-ports.json"),
    *_recreatable("resources of simulated Pods", "actors/kubelet@*/allocations"),
    *_recreatable("addresses of starting Pods", "actors/proxy@*/starting-pods.*"),
    *_recreatable("the switch of tracing", *(f"actors/{role}@*/tracing.on" for role in _STATELESS_ROLES)),
    CUSTOM_ACTOR_FILES,
    StatePath("nodes", "images and files of nodes", is_parent=True),
    StatePath("nodes/added.json", "the nodes that were added at run time", saved=Saved.AS_RECORD),
    *_recreatable("the numbers of the nodes' bridges", "nodes/numbers.json"),
    PENDING_IMAGES,
    StatePath("nodes/*", "images and files of a node", is_parent=True),
    IMAGE_RECORDS,
    StatePath("nodes/*/containerd/root", "container images", saved=Saved.WITH_IMAGES),
    REGISTRY_HOSTS,
    StatePath("nodes/*/seccomp", "seccomp profiles", saved=Saved.AS_FILES),
    NODE_ROOT,
    NODE_LAYOUT,
    *_recreatable("logs of containers", "nodes/*/logs/pods", "nodes/*/logs/containers"),
    NODE_LOGS,
    StatePath("nodes/*/plugins", "files of storage and device drivers"),
    *_recreatable("state of the container runtime", "nodes/*/containerd", "nodes/*/docker", "nodes/*/cni"),
    *_recreatable("a node's identity and settings", "nodes/*/namespaces", "nodes/*/config.yaml"),
    *_recreatable("ephemeral volumes and logs of Pods", "nodes/*/pods", "nodes/*/logs"),
    *_recreatable("sockets of drivers", "nodes/*/plugins_registry", "nodes/*/device-plugins", "nodes/*/pod-resources"),
    *_recreatable("devices of running Pods", "nodes/*/device_claims", "nodes/*/device_shares"),
    *_recreatable("files of the kubelet", "nodes/*/volume-history", "nodes/*/nothing", "nodes/*/faults"),
    StatePath("admin", "the administrator's kubeconfig", is_recreatable=True, is_parent=True),
    StatePath("admin/kubeconfig.saved-*", "a kubeconfig that was edited by hand"),
    *_recreatable("the administrator's kubeconfig", "kubeconfig", "admin/kubeconfig", "admin/link"),
    *_recreatable("the kubeconfigs that have a context of this cluster", "admin/merged.json"),
    *_recreatable("files of a fault exploration", "admin/operator.kubeconfig", "admin/operator.log"),
    StatePath("logs/audit*.log", "an audit log", forked=Forked.OMITTED),
    *_recreatable("logs", "logs"),
    *_recreatable("readable copies of the scheduler's plugins", "plugin-code"),
    *_recreatable("cached layers and built-in images", "cache"),
    *_recreatable("sockets and records of running processes", "run", "run.path", "children.json", "lock", "rootless"),
    *_recreatable("the sources of a Docker container's bind mounts", "container-mounts"),
    *_recreatable("the marker of a data directory", "kubus-data-dir", "kubus-data-dir.purging"),
    *_recreatable("where and with which release the cluster last ran", "place.json", "release.json"),
    *_recreatable("a copy of what a fork cannot reach", "original.json"),
    *_recreatable("the result of the last scheduled snapshot", "snapshots.json"),
    ROSTER_COPY,
    SNAPSHOT_SERIES,
    EMPTY_KIND_NAME,
    KIND_CREATOR,
    *_recreatable("the progress of a command", "restoring", "restoring.done", "forking", "reset.json"),
    *_recreatable("part of the file system", "lost+found", "actors/lost+found"),
)

# The keys, records and datastore, with their directories. Pods write to none of them.
_ESSENTIAL_PATTERNS = (
    *("pki", "pki/*", "pki/*/*", "actors", "actors/state@*", "actors/state@*/*"),
    *(entry.pattern for entry in DATA_DIRECTORY if entry.saved is Saved.AS_RECORD),
)

_UNFINISHED_WRITE = StatePath("*.new", "a file that was being replaced", is_recreatable=True)
_TEMPORARY_SUFFIX = re.compile(r"(\.\d+)?\.new$")  # of `atomic_write`
_PATTERNS = sorted(((entry.pattern.split("/"), entry) for entry in DATA_DIRECTORY), key=lambda pair: -len(pair[0]))


def classify(path: str | PurePath) -> StatePath:
    """Return the declaration of a path that is relative to the data directory, or UNDECLARED."""
    parts = PurePath(path).parts
    matches = (
        (len(pattern), entry) for pattern, entry in _PATTERNS if len(pattern) <= len(parts) and _agree(parts, pattern)
    )
    depth, entry = next(matches, (0, UNDECLARED))
    if entry is not UNDECLARED and not entry.is_parent:
        return entry
    final_path = _TEMPORARY_SUFFIX.sub("", str(path))
    if final_path != str(path) and (final := classify(final_path)) is not UNDECLARED and not final.is_parent:
        return _UNFINISHED_WRITE
    return entry if depth == len(parts) else UNDECLARED


def scan(data_dir: Path, below: str = "") -> Iterator[tuple[str, StatePath]]:
    """Yield the content of a data directory as relative paths with their declarations, sorted. Raises OSError.

    No yielded path contains another: a directory that can hold several kinds of state is replaced by its entries.
    """
    try:
        names = sorted(os.listdir(data_dir / below))
    except FileNotFoundError:  # a running cluster removed it
        return
    for name in names:
        path = os.path.join(below, name)
        entry, parts = classify(path), PurePath(path).parts
        is_mixed = entry.is_parent or any(
            len(pattern) > len(parts) and _agree(parts, pattern) for pattern, _ in _PATTERNS
        )
        if is_mixed and name != "lost+found" and is_directory(data_dir / path):
            yield from scan(data_dir, path)
        elif name == "lost+found":
            yield path, classify(name)
        else:
            yield path, UNDECLARED if entry.is_parent else entry


def check_essential_links(data_dir: Path) -> None:
    """Raise OSError if a broken link hides keys, records or the datastore, which would otherwise count as missing."""
    for pattern in _ESSENTIAL_PATTERNS:
        for path in find_paths(data_dir, pattern):
            check_link(path)


def nodes_with_runtime_state(data_dir: Path) -> list[str]:
    """Return the nodes whose directory has more than what a removal keeps and a restore writes. Raises OSError."""
    directories = find_paths(data_dir, "nodes/*/")
    return [directory.name for directory in directories if not _has_only_kept_files(data_dir, directory.name)]


def _has_only_kept_files(data_dir: Path, node: str) -> bool:
    entries = [entry for _, entry in scan(data_dir, f"nodes/{node}") if entry is not NODE_LAYOUT]
    return bool(entries) and not any(entry.is_recreatable for entry in entries)


def _agree(parts: tuple[str, ...], pattern: list[str]) -> bool:
    """Return whether a path and a pattern match in the components that both have."""
    return all(map(fnmatchcase, parts, pattern, strict=False))


class ImageOrigin(enum.Enum):
    """How a container image got into a node's image store."""

    PULLED = enum.auto()
    BUILT_IN = enum.auto()  # the pause and toolbox images, which every node creates
    LOADED = enum.auto()  # built or imported on this machine, so no registry is known to have it

    @property
    def is_recreatable(self) -> bool:
        return self is not ImageOrigin.LOADED


BUILT_IN_IMAGES = ("kubus.local/pause:1", "kubus.local/toolbox:latest")


def image_origin(name: str, *, has_pull_record: bool = False) -> ImageOrigin:
    """Return the origin of the image with this tag or digest. Only a recorded pull proves that a registry has it."""
    if name in BUILT_IN_IMAGES:
        return ImageOrigin.BUILT_IN
    return ImageOrigin.PULLED if has_pull_record else ImageOrigin.LOADED


class Use(enum.Enum):
    """What the cluster does with a file that its config names, which decides how the file is saved."""

    # Not recreatable. A snapshot contains it if it is in the data directory, and otherwise names it as left out.
    INPUT = enum.auto()
    PROGRAM = enum.auto()  # like INPUT, for the first word of a command, unless that is looked up in the PATH
    COPIED = enum.auto()  # each start copies it into pki/, so every snapshot contains its content
    SOCKET = enum.auto()  # recreated by the program that listens on it
    OUTPUT = enum.auto()  # written by the cluster, which does not need it to start


class FileKey(NamedTuple):
    """The declaration of a key whose value is a path, or a document that contains paths."""

    key: str  # components separated by dots; `*` stands for every key of a mapping or every item of a list
    use: Use = Use.INPUT
    role: str = ""  # that reads the file; empty for `kubus up` itself
    names: tuple[FileKey, ...] = ()  # the keys in the document that name further files
    is_relative_to_document: bool = False  # instead of to the data directory


_KUBECONFIG_KEYS = tuple(
    FileKey(key, role="apiserver", is_relative_to_document=True)
    for key in (
        "clusters.*.cluster.certificate-authority",
        "users.*.user.client-certificate",
        "users.*.user.client-key",
        "users.*.user.tokenFile",
    )
)
_WEBHOOK = FileKey("authorizers.*.webhook.connectionInfo.kubeConfigFile", role="apiserver", names=_KUBECONFIG_KEYS)
_ADMISSION_PLUGIN = FileKey("plugins.*.path", role="apiserver", is_relative_to_document=True)
KMS_SOCKET = FileKey("resources.*.providers.*.kms.endpoint", Use.SOCKET, "apiserver")
ENCRYPTION_KEYS = FileKey("apiserver.encryption_provider_config", role="apiserver", names=(KMS_SOCKET,))
AUDIT_LOG = FileKey("apiserver.audit.log_file", Use.OUTPUT, "apiserver")
ACTOR_MODULES = FileKey("python_path.*")
MANIFESTS = FileKey("manifests.*")
_NODE_KEYS = (
    FileKey("containerd_socket", Use.SOCKET, "kubelet"),
    FileKey("docker_socket", Use.SOCKET, "kubelet"),
    FileKey("mounts.*.host_path", Use.OUTPUT, "kubelet"),
    FileKey("kubelet.resolvConf", role="kubelet"),
    FileKey("kubelet.pod_manifests", role="kubelet"),
)

CONFIG_KEYS = (
    ENCRYPTION_KEYS,
    FileKey("apiserver.oidc.ca_file", role="apiserver"),
    FileKey("apiserver.authentication.config_file", role="apiserver"),
    FileKey("apiserver.authorization.config_file", role="apiserver", names=(_WEBHOOK,)),
    _WEBHOOK._replace(key=f"apiserver.authorization.config.{_WEBHOOK.key}"),
    FileKey("apiserver.admission.config_file", role="apiserver", names=(_ADMISSION_PLUGIN,)),
    _ADMISSION_PLUGIN._replace(key=f"apiserver.admission.config.{_ADMISSION_PLUGIN.key}"),
    FileKey("apiserver.audit.policy_file", role="apiserver"),
    AUDIT_LOG,
    FileKey("apiserver.kubelet_certificate_authority", role="apiserver"),
    *(FileKey(f"state.tls.{name}", role="apiserver") for name in ("ca", "cert", "key")),
    *(key._replace(key=f"{node}.{key.key}") for node in ("nodes.*", "pools.*.node") for key in _NODE_KEYS),
    FileKey("pools.*.hook.0", Use.PROGRAM, "controller-manager"),
    FileKey("snapshots.hook.0", Use.PROGRAM),
    FileKey("snapshots.directory", Use.OUTPUT),
    *(FileKey(f"registries.*.{name}", Use.COPIED) for name in ("ca_file", "cert_file", "key_file", "password_file")),
    FileKey("registry_proxy.password_file", Use.COPIED),
    ACTOR_MODULES,
    MANIFESTS,
)
