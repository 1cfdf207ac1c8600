"""Finds the kubeconfigs through which a program could reach another cluster than the one that it is meant for."""

import contextlib
import ipaddress
import os
import pwd
import re
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from kubus.cluster import named_clusters
from kubus.cluster.redirection import variables

SERVICE_ACCOUNT_DIR = Path("/var/run/secrets/kubernetes.io/serviceaccount")
# Programs of these distributions fall back to their administrator's kubeconfig.
SYSTEM_KUBECONFIGS = ("/etc/kubernetes/admin.conf", "/etc/rancher/k3s/k3s.yaml", "/etc/rancher/rke2/rke2.yaml")
LOCAL_NAMES = ("localhost", "kubernetes.docker.internal", "host.docker.internal")
CACHE_DIRECTORIES = ("cache", "http-cache")  # kubectl keeps thousands of files in these
MAX_SEARCHED_DIRECTORIES = 1000  # a link in ~/.kube may lead to a whole disk
MAX_SEARCHED_BYTES = 1 << 16
_KUBECONFIG_KEY = re.compile(rb'^(?:\xef\xbb\xbf)?clusters:|"clusters"\s*:\s*\[', re.M)


def has_service_account() -> bool:
    return os.path.exists(SERVICE_ACCOUNT_DIR / "token")


def home_directories(environment: Mapping[str, str]) -> list[Path]:
    """Return $HOME first, and then those of `account_homes`."""
    homes = [Path(os.path.realpath(home)) for home in [environment.get("HOME")] if home]
    return [*dict.fromkeys([*homes, *account_homes(environment)])]


def account_homes(environment: Mapping[str, str]) -> list[Path]:
    """Return the homes in the user database, to which a program falls back after it has cleared the environment."""
    homes = []
    for user in (str(os.geteuid()), environment.get("SUDO_UID", "")):
        with contextlib.suppress(KeyError, ValueError):  # a container often runs as a user without an entry
            homes.append(Path(os.path.realpath(pwd.getpwuid(int(user)).pw_dir)))
    return homes


def find_kubeconfigs(environment: Mapping[str, str]) -> set[Path]:
    """Return the real paths of all kubeconfigs that a client may open without being told to."""
    paths = [path for listed in variables.named_kubeconfigs(environment).values() for path in listed]
    paths += map(Path, SYSTEM_KUBECONFIGS)
    for home in home_directories(environment):
        paths += kubeconfigs_in(home)
    data_dirs = [named_clusters.default_data_dir(), *_entries(named_clusters.clusters_directory())]
    data_dirs += map(Path, filter(None, [environment.get("KUBUS_DATA_DIR")]))
    paths += (data_dir / "kubeconfig" for data_dir in data_dirs)
    return {path.resolve() for path in paths if _is_readable(path)}


def kubeconfigs_in(home: Path) -> list[Path]:
    return [home / ".kube/config", *filter(_looks_like_kubeconfig, _files_below(home / ".kube"))]


def lead_elsewhere(paths: Iterable[Path], own: Path) -> bool:
    """Return whether one of these files has a server that the kubeconfig `own` lacks, or cannot be understood."""
    for path in paths:
        if _is_readable(path) and path.resolve() != own.resolve():
            document = _read(path)
            if document is None or set(_servers(document).values()) - _own_servers(own):
                return True
    return False


def find_remote_selection(paths: Sequence[Path], own: Path) -> tuple[str, Path | None] | None:
    """If a client selects a remote cluster from this list of files, return its description and the selecting file."""
    documents = {path: _read(path) for path in paths if _is_readable(path) and path.resolve() != own.resolve()}
    contexts: dict[str, str] = {}
    servers: dict[str, str] = {}
    current, source = "", None
    for path, document in reversed(documents.items()):  # the first file that has a value wins
        if document is None:  # a client may be more lenient
            return f"the cluster of {path}, which Kubus cannot parse", path
        contexts |= {each["name"]: str(each["context"].get("cluster")) for each in document.get("contexts") or ()}
        servers |= _servers(document)
        if document.get("current-context"):
            current, source = str(document["current-context"]), path
    server = servers.get(contexts.get(current, ""), "")
    if not server or _is_local(server) or server in _own_servers(own):
        return None
    return f"the current context {current!r} of {source}", source


def _is_local(server: str) -> bool:
    try:
        host = urlsplit(server if "//" in server else f"//{server}").hostname or ""
        return host in LOCAL_NAMES or (address := ipaddress.ip_address(host)).is_loopback or address.is_unspecified
    except ValueError:  # any other name
        return False


def _servers(document: Mapping[str, Any]) -> dict[str, str]:
    return {str(each["name"]): str(each["cluster"].get("server") or "") for each in document.get("clusters") or ()}


def _own_servers(own: Path) -> set[str]:
    """A machine that has only workers has no kubeconfig."""
    return set(_servers(_read(own) or {}).values()) if _is_readable(own) else set()


def _read(path: Path) -> dict[str, Any] | None:
    """Return None for a file that is no valid kubeconfig."""
    from kubus.cluster.keys.kubeconfig_merge import MergeError, parse_kubeconfig

    try:
        return parse_kubeconfig(path.read_text(encoding="utf-8-sig"))
    except MergeError, UnicodeError:
        return None


def _is_readable(path: Path) -> bool:
    return os.path.isfile(path) and os.access(path, os.R_OK)


def _files_below(top: Path) -> Iterator[Path]:
    """Follow links, because those can lead out of the hidden directory."""
    pending, seen = deque([top]), set[str]()
    while pending and len(seen) < MAX_SEARCHED_DIRECTORIES:
        if (real := os.path.realpath(directory := pending.popleft())) not in seen:
            seen.add(real)
            for path in _entries(directory):
                if not os.path.isdir(path):
                    yield path
                elif path.name not in CACHE_DIRECTORIES:
                    pending.append(path)


def _looks_like_kubeconfig(path: Path) -> bool:
    if not _is_readable(path):
        return False
    with path.open("rb") as file:
        return _KUBECONFIG_KEY.search(file.read(MAX_SEARCHED_BYTES)) is not None


def _entries(directory: Path) -> list[Path]:
    return list(directory.iterdir()) if os.path.isdir(directory) and os.access(directory, os.R_OK) else []
