"""A mount namespace in which a suite finds its temporary cluster in place of each of the user's kubeconfigs.

An ordinary user also gets a user namespace, in which that user keeps its IDs. This protects against mistakes, and is no
security boundary.

A separate process creates the namespaces, and `nsenter` starts the suite in them without becoming its parent. The
parent of that process stays outside, and serves `kubus.runtime.system.outside_commands`.
"""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from kubus.harness import suite_environment
from kubus.harness.guardian import PYTHON_MODULE
from kubus.runtime.linux import libc
from kubus.runtime.system import outside_commands

SERVICE_ACCOUNT_DIR = Path("/var/run/secrets/kubernetes.io/serviceaccount")
# Programs of these distributions fall back to their administrator's kubeconfig.
SYSTEM_KUBECONFIGS = ("/etc/kubernetes/admin.conf", "/etc/rancher/k3s/k3s.yaml", "/etc/rancher/rke2/rke2.yaml")
CACHE_DIRECTORIES = ("cache", "http-cache")  # kubectl keeps thousands of files in these
MAX_SEARCHED_DIRECTORIES = 1000  # a link in ~/.kube may lead to a whole disk
MAX_SEARCHED_BYTES = 1 << 16
_KUBECONFIG_KEY = re.compile(rb'^clusters:|"clusters"\s*:\s*\[', re.M)


class HidingError(Exception):
    """The kubeconfigs cannot be hidden on this machine. The message says why."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"cannot hide your kubeconfigs: {reason}")


class HiddenKubeconfigs:
    """Hides the kubeconfigs that this process's environment leads to, until `close`. Raises HidingError."""

    # mypy cannot infer these for macOS, where their assignments are unreachable.
    variables: dict[str, str]
    _process: subprocess.Popen[str]
    _prefix: list[str]

    def __init__(self, kubeconfig: Path, scratch_dir: Path) -> None:
        if sys.platform != "linux":
            raise HidingError("that needs the mount namespaces of Linux")
        if (nsenter := shutil.which("nsenter") or shutil.which("nsenter", path=os.defpath)) is None:
            raise HidingError("nsenter is not installed; it is in the package util-linux")
        self._process = subprocess.Popen(
            [*PYTHON_MODULE, __name__, str(kubeconfig), str(scratch_dir)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        assert self._process.stdout
        reply = self._process.stdout.readline().strip()
        if not reply.isdigit():
            self.close()
            raise HidingError(reply or "the process that creates the namespace has exited")
        has_own_users = os.readlink(f"/proc/{reply}/ns/user") != os.readlink("/proc/self/ns/user")
        user_options = ["--user", "--preserve-credentials"] if has_own_users else []
        self._prefix = [nsenter, f"--target={reply}", *user_options, "--mount", "--wd", "--"]
        self.variables = {outside_commands.VARIABLE: str(scratch_dir / outside_commands.SOCKET_NAME)}

    def inside(self, command: Sequence[str]) -> list[str]:
        return [*self._prefix, *command]

    def close(self) -> None:
        with self._process, contextlib.suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)


def _home_directories(environment: Mapping[str, str]) -> list[Path]:
    """Return $HOME first. A program that clears the environment falls back to the user database."""
    import pwd

    homes = [environment.get("HOME", "")]
    for user in (str(os.geteuid()), environment.get("SUDO_UID", "")):
        with contextlib.suppress(KeyError, ValueError):  # a container often runs as a user without an entry
            homes.append(pwd.getpwuid(int(user)).pw_dir)
    return [*dict.fromkeys(Path(os.path.realpath(home)) for home in homes if home)]


def _users_kubeconfigs(environment: Mapping[str, str], homes: Sequence[Path]) -> Iterator[Path]:
    from kubus.cluster import named_clusters

    yield from map(Path, (*suite_environment.named_kubeconfigs(environment), *SYSTEM_KUBECONFIGS))
    for home in homes:
        yield from filter(_looks_like_kubeconfig, _files_below(home / ".kube"))
    data_dirs = [named_clusters.default_data_dir(), *_entries(named_clusters.clusters_directory())]
    data_dirs += map(Path, filter(None, [environment.get("KUBUS_DATA_DIR")]))
    yield from (data_dir / "kubeconfig" for data_dir in data_dirs)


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
    if not (os.path.isfile(path) and os.access(path, os.R_OK)):
        return False
    with path.open("rb") as file:
        return _KUBECONFIG_KEY.search(file.read(MAX_SEARCHED_BYTES)) is not None


def _entries(directory: Path) -> list[Path]:
    return list(directory.iterdir()) if os.path.isdir(directory) and os.access(directory, os.R_OK) else []


def _mount_points(homes: Sequence[Path]) -> list[Path]:
    """Return each directory `.kube`, and create it where the suite could. Raises OSError if $HOME cannot have one."""
    for home in homes:
        is_own = os.access(home, os.W_OK) and home.stat().st_uid == os.geteuid()
        if is_own or (home == homes[0] and not os.path.isdir(home / ".kube")):
            (home / ".kube").mkdir(0o700, exist_ok=True)
    return [*dict.fromkeys((home / ".kube").resolve() for home in homes if os.path.isdir(home / ".kube"))]


def _enter_namespaces() -> None:
    try:
        try:
            libc.unshare_mounts()
        except PermissionError:
            libc.unshare_user()
            libc.unshare_mounts()
    except OSError as error:
        reason = f"this machine does not let this user create a mount namespace ({error.strerror})"
        raise OSError(f"{reason}; a container or AppArmor may forbid user namespaces") from error


def _hide(kubeconfig: Path, scratch_dir: Path) -> None:
    """Enter the namespaces, and cover the user's files. Raises OSError."""
    homes, working_directory = _home_directories(os.environ), os.getcwd()
    files = {path.resolve() for path in _users_kubeconfigs(os.environ, homes) if os.path.isfile(path)}
    _enter_namespaces()
    directories = _mount_points(homes)
    (kube_dir := scratch_dir / "kube").mkdir(0o700)
    (empty_dir := scratch_dir / "empty").mkdir()
    (kube_dir / "config").symlink_to(kubeconfig)  # so that a context that the suite adds is in both
    copy = shutil.copy(kubeconfig, scratch_dir / "kubeconfig")  # Kubus could not replace a mounted file
    for file in files:
        if not any(map(file.is_relative_to, directories)):
            libc.mount(copy, file, libc.MS_BIND)
    for directory in directories:
        libc.mount(kube_dir, directory, libc.MS_BIND)
    if os.path.isdir(SERVICE_ACCOUNT_DIR):
        libc.mount(empty_dir, SERVICE_ACCOUNT_DIR, libc.MS_BIND)
    os.chdir(working_directory)  # it may be one of the covered directories


def _main(kubeconfig: Path, scratch_dir: Path) -> None:
    """Both processes end when their input does."""
    with outside_commands.listen(scratch_dir) as listener:
        if os.fork():
            os.close(sys.stdout.fileno())
            outside_commands.serve(listener, until=sys.stdin.fileno())
            return
    try:
        _hide(kubeconfig, scratch_dir)
    except OSError as error:
        print(error, flush=True)
        return
    print(os.getpid(), flush=True)
    sys.stdin.read()


if __name__ == "__main__":
    _main(Path(sys.argv[1]), Path(sys.argv[2]))
