"""Creates the directory that KUBEBUILDER_ASSETS names, with the executables `etcd`, `kube-apiserver` and `kubectl`."""

import hashlib
import os
import shlex
import shutil
import sys
from pathlib import Path

from kubus.cluster.machine.kubectl import DOWNLOAD_URL
from kubus.envtest.components import ALL
from kubus.envtest.features import select_gates
from kubus.envtest.flags import ETCD, KUBE_APISERVER, parse
from kubus.path_checks import is_regular_file, path_exists
from kubus.runtime.system.files import atomic_write

HEADER = "#!/bin/sh\n# Created by Kubus for envtest.\n"
GO_DIR = "go-hook"  # the subdirectory that a test command gets on its PATH
EXECUTABLE_MODE = 0o755
CACHE_VARIABLE = "KUBUS_ENVTEST_CACHE"  # the directory of the OpenAPI documents, which all suites share
NO_KUBECTL = f"kubectl is not installed; install it ({DOWNLOAD_URL}), and then recreate the directory of these programs"


class ForeignFileError(Exception):
    """The directory contains a program that `kubus envtest` did not create."""


def default_directory(selected: list[str], version: str | None = None) -> Path:
    """Return a directory in the user's cache that is specific to this installation of Kubus and to the options."""
    base = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    parts = [_digest(sys.executable), version, "controllers" if selected else ""]
    if selected and ALL not in selected:
        parts.append(_digest(",".join(selected)))
    return base / "kubus" / "envtest" / "-".join(filter(None, parts))


def _digest(text: str) -> str:
    return hashlib.sha256(os.fsencode(text)).hexdigest()[:12]


def create(directory: Path, selected: list[str], version: str | None = None) -> None:
    """Create or update the executables. Suites may be using them. Raises ForeignFileError or OSError."""
    from kubus.envtest import go_hook

    controllers_flag = f" --controllers={','.join(selected)}" if selected else ""
    # With -P, a Python file in the directory of a Go package cannot shadow a module.
    python = f"exec {shlex.quote(sys.executable)} -P -m kubus.envtest"
    cache, kubectl = directory / "cache", find_real_kubectl()
    version_flag = f" --emulated-version={version}" if version else ""
    scripts = {
        ETCD: f'{python} {ETCD} -- "$@"',
        KUBE_APISERVER: f"export {CACHE_VARIABLE}={shlex.quote(str(cache))}\n"
        f'{python} {KUBE_APISERVER}{controllers_flag} --{version_flag} "$@"',
        "kubectl": f'exec {shlex.quote(kubectl)} "$@"' if kubectl else f"echo {shlex.quote(NO_KUBECTL)} >&2\nexit 127",
        f"{GO_DIR}/go": go_hook.GO_SCRIPT,
        f"{GO_DIR}/{go_hook.TOOL}": f'case "$*" in *" {go_hook.MARKER} "*) {python}.go_hook "$@"; esac\nexec "$@"',
    }
    for path in (directory / name for name in scripts):
        if os.path.lexists(path) and not _is_own_script(path):
            raise ForeignFileError(f"{path} was not created by Kubus; name another directory")
    cache.mkdir(parents=True, exist_ok=True)
    (directory / GO_DIR).mkdir(exist_ok=True)
    for name, script in scripts.items():
        path, content = directory / name, os.fsencode(f"{HEADER}{script}\n")
        if not path_exists(path) or path.read_bytes() != content:
            atomic_write(path, content, EXECUTABLE_MODE, beside=f"{os.getpid()}.new")


def find_real_kubectl() -> str | None:
    return find_real_program("kubectl")


def find_real_program(name: str) -> str | None:
    """Return the path of an installed program. The PATH may also contain a directory of `kubus envtest`."""
    directories = [*os.get_exec_path(), os.path.dirname(sys.executable)]
    found = (shutil.which(name, path=directory) for directory in directories if directory)
    return next((os.path.abspath(path) for path in found if path and not _is_own_script(Path(path))), None)


def version_text(program: str, words: list[str]) -> str:
    """Return the output of --version. Raises StartError."""
    if program == ETCD:
        return "The datastore of Kubus"
    values = parse(program, [word for word in words if word.startswith("--emulated-version=")])
    return f"Kubernetes {select_gates(values).git_version}"


def _is_own_script(path: Path) -> bool:
    if not is_regular_file(path) or not os.access(path, os.R_OK):
        return False
    with path.open("rb") as file:
        return file.read(len(HEADER)) == HEADER.encode()
