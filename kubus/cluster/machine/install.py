"""The programs that a real node needs, and their installation with apt-get for `--install-missing`.

Debian's containerd package starts a system containerd. Kubus neither uses nor stops it, because it runs its own with a
separate socket, root and state. Optional programs (crun and haproxy) are installed if they are available, and
never cause a failure.

An ordinary user installs through sudo. A failure, such as no apt, no sudo, no network or a locked package database,
raises `InstallError` with a one-line remedy.
"""

import contextlib
import os
import shutil
import subprocess
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from kubus import progress
from kubus.node.machine import CNI_PLUGINS, find_busybox, find_cni_dir
from kubus.path_checks import is_directory
from kubus.runtime.system.command import find_program

APT_LOCK_WAIT_S = 120  # unattended upgrades hold dpkg's lock for a minute or two
APT_TIMEOUT_S = 900.0  # for one apt-get run on a slow connection
PACKAGE_LOOKUP_TIMEOUT_S = 30.0  # for a query of the local package lists
APT_LISTS_DIR = Path("/var/lib/apt/lists")
SYSTEMD_RUN_DIR = Path("/run/systemd/system")  # exists if systemd manages this machine


class InstallError(Exception):
    """A package could not be installed. The message is a single line."""


@dataclass(frozen=True, slots=True)
class Prerequisite:
    """Something that a machine must have to run containers, such as an installed program."""

    name: str
    purpose: str
    package: str  # the package name in Debian and Ubuntu
    present: Callable[[], bool]
    optional: bool = False  # real nodes work without it, with reduced speed or function


def _program_prerequisite(name: str, purpose: str, package: str, *, optional: bool = False) -> Prerequisite:
    return Prerequisite(name, purpose, package, lambda: find_program(name) is not None, optional)


PREREQUISITES = (
    _program_prerequisite("containerd", "run containers", "containerd"),
    _program_prerequisite("ctr", "read containerd's default OCI spec", "containerd"),
    _program_prerequisite("runc", "start container processes", "runc"),
    _program_prerequisite("crun", "start containers three times faster than runc", "crun", optional=True),
    _program_prerequisite("nft", "set up the rules for Services and the Pod network", "nftables"),
    _program_prerequisite("haproxy", "serve Ingresses", "haproxy", optional=True),
    _program_prerequisite("ip", "create the bridge of the Pod network", "iproute2"),
    Prerequisite(
        f"CNI plugins ({', '.join(CNI_PLUGINS)})",
        "connect Pods to the network",
        "containernetworking-plugins",
        lambda: find_cni_dir() is not None,
    ),
    Prerequisite(
        "a static busybox",
        "build the kubus.local/toolbox image",
        "busybox-static",
        lambda: find_busybox() is not None,
    ),
)


# An ordinary user needs these too.
ROOTLESS_PREREQUISITES = (
    _program_prerequisite("rootlesskit", "create namespaces without root", "rootlesskit"),
    _program_prerequisite("slirp4netns", "reach the network without root", "slirp4netns"),
    _program_prerequisite("newuidmap", "map the user IDs of containers", "uidmap"),
)


@dataclass(frozen=True, slots=True)
class PackageManager:
    install: str  # the arguments that precede the packages
    renamed_packages: Mapping[str, str]  # by Debian's name


# Kubus runs only apt-get. For the others, it prints the command.
PACKAGE_MANAGERS = {
    "apt-get": PackageManager("install", {}),
    "dnf": PackageManager(
        "install",
        {"busybox-static": "busybox", "iproute2": "iproute", "uidmap": "shadow-utils"},
    ),
    "pacman": PackageManager(
        "-S",
        {
            "busybox-static": "busybox",
            "containernetworking-plugins": "cni-plugins",
            "uidmap": "shadow",
        },
    ),
    "apk": PackageManager("add", {"containernetworking-plugins": "cni-plugins", "uidmap": "shadow-subids"}),
}


def find_package_manager() -> str:
    """Return this machine's key in PACKAGE_MANAGERS, or an empty string."""
    return next(filter(find_program, PACKAGE_MANAGERS), "")


def installation_command(packages: Sequence[str], manager: str) -> str:
    """Return the command that installs the equivalents of Debian packages, or a description if there is no manager."""
    if not manager:
        return f"install the equivalent of Debian's {' '.join(packages)}"
    known = PACKAGE_MANAGERS[manager]
    return " ".join([manager, known.install, *(known.renamed_packages.get(name, name) for name in packages)])


def prerequisites_for(*, root: bool) -> tuple[Prerequisite, ...]:
    return PREREQUISITES if root else (*PREREQUISITES, *ROOTLESS_PREREQUISITES)


def missing_prerequisites(*, optional: bool = False) -> list[Prerequisite]:
    """Return the missing prerequisites for running containers: the required ones, or with `optional` the others."""
    needs = prerequisites_for(root=os.geteuid() == 0)
    return [need for need in needs if need.optional is optional and not need.present()]


def packages_of(needs: Sequence[Prerequisite]) -> list[str]:
    """Return the names of the packages that provide the given prerequisites, without duplicates."""
    return list(dict.fromkeys(need.package for need in needs))


def format_missing_prerequisites(needs: Sequence[Prerequisite], root: bool, manager: str) -> str:
    """Return a one-line message with the missing prerequisites and how to install them, or an empty string."""
    if not needs:
        return ""
    remedy = installation_command(packages_of(needs), manager)
    if manager:
        remedy = f"`{'' if root else 'sudo '}{remedy}`"
    if manager == "apt-get":
        remedy = f"`kubus up --install-missing`, or {remedy}"
    return f"real nodes need {', '.join(need.name for need in needs)}: {remedy}"


def describe_missing_prerequisites() -> str:
    """Return a one-line message with the prerequisites that this machine and user lack, or an empty string."""
    return format_missing_prerequisites(missing_prerequisites(), root=os.geteuid() == 0, manager=find_package_manager())


def install_missing(report: Callable[[str], None] = lambda line: None) -> list[str]:
    """Install the missing packages and return their names. `report` gets a line per step. Raises InstallError."""
    packages = _install_required_packages(report)
    if not _can_run_as_root() or find_program("apt-get") is None:
        return packages
    better = [
        package for package in packages_of(missing_prerequisites(optional=True)) if _is_package_available(package)
    ]
    if not better:
        return packages
    try:
        _install_with_progress(better, report)
    except InstallError as error:
        report(f"continuing without {' '.join(better)}: {error}")
        return packages
    if "haproxy" in better and is_directory(SYSTEMD_RUN_DIR):
        _disable_haproxy_service(report)
    return [*packages, *better]


def _disable_haproxy_service(report: Callable[[str], None]) -> None:
    """Disable the system service that installing the haproxy package has started. Kubus runs its own HAProxy."""
    command = [*(["sudo"] if os.geteuid() != 0 else []), "systemctl", "disable", "--now", "haproxy.service"]
    report(" ".join(command))
    try:
        subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=True, timeout=APT_LOCK_WAIT_S)
    except (OSError, subprocess.SubprocessError) as error:
        report(f"the unused service haproxy.service keeps running: {error}")


def install_first_available(packages: Sequence[str], report: Callable[[str], None]) -> None:
    """Install the first of several alternative packages that the distribution provides. Raises InstallError."""
    if find_program("apt-get") is None:
        raise InstallError("this machine has no apt-get")
    if not _can_run_as_root():
        raise InstallError("only root can install packages, and sudo is not installed")
    if not _has_package_lists():
        report("apt-get update")
        _run_apt_get("update")
    package = next(filter(_is_package_available, packages), None)
    if package is None:
        raise InstallError(f"the distribution has no package named {' or '.join(packages)}")
    _install_with_progress([package], report)


def _is_package_available(package: str) -> bool:
    """Return whether the local package lists contain a package."""
    try:
        response = subprocess.run(
            ["apt-cache", "-q", "show", package], capture_output=True, timeout=PACKAGE_LOOKUP_TIMEOUT_S
        )
    except OSError, subprocess.TimeoutExpired:
        return False
    return b"Package:" in response.stdout  # the exit status is 0 for a virtual package too


def _install_required_packages(report: Callable[[str], None]) -> list[str]:
    packages = packages_of(missing_prerequisites())
    if not packages:
        return []
    if not _can_run_as_root():
        raise InstallError(f"only root can install {' '.join(packages)}, and sudo is not installed")
    if find_program("apt-get") is None:
        raise InstallError(f"Kubus installs packages only with apt-get, and {describe_missing_prerequisites()}")
    _install_with_progress(packages, report)
    still = missing_prerequisites()
    if still:
        raise InstallError(f"{still[0].name} is still missing after the installation of {still[0].package}")
    return packages


def _install_with_progress(packages: Sequence[str], report: Callable[[str], None]) -> None:
    if not _has_package_lists():
        report("apt-get update")
        _run_apt_get("update")
    report(f"apt-get install {' '.join(packages)}")
    try:
        _install_packages(packages)
    except InstallError:
        report("apt-get update")  # the lists may be older than the archive
        _run_apt_get("update")
        _install_packages(packages)


def _install_packages(packages: Sequence[str]) -> None:
    # Debian's runc conflicts with Docker's containerd.io, so apt would otherwise remove the user's Docker.
    _run_apt_get(
        "install", "--yes", "--no-remove", "--no-install-recommends", "-o", "Dpkg::Options::=--force-confold", *packages
    )


def _has_package_lists() -> bool:
    return is_directory(APT_LISTS_DIR) and any(
        path.name.endswith(("_Packages", "_Packages.lz4")) for path in APT_LISTS_DIR.iterdir()
    )


def _can_run_as_root() -> bool:
    return os.geteuid() == 0 or shutil.which("sudo") is not None


def run_with_sudo(script: str) -> None:
    """Run a shell command as root. sudo may prompt for a password on the terminal. Raises InstallError."""
    if not _can_run_as_root():
        raise InstallError(f"only root can run `{script}`, and sudo is not installed")
    done = subprocess.run(["sudo", "sh", "-c", script], stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode:
        raise InstallError(f"`{script}` failed: {' '.join(done.stderr.split()) or f'exit status {done.returncode}'}")


def _run_apt_get(*arguments: str) -> None:
    """Run apt-get non-interactively. Raises InstallError with its error message."""
    command = ["apt-get", "-q", "-o", f"DPkg::Lock::Timeout={APT_LOCK_WAIT_S}", *arguments]
    variables = {"DEBIAN_FRONTEND": "noninteractive", "LC_ALL": "C", "NEEDRESTART_MODE": "l"}
    environment = os.environ | variables
    if os.geteuid() != 0:  # sudo resets the environment
        command = ["sudo", "env", *map("=".join, variables.items()), *command]
    may_prompt = os.geteuid() != 0  # a display would draw over sudo's question
    try:
        with contextlib.nullcontext() if may_prompt else progress.waiting(f"Waiting for apt-get {arguments[0]}"):
            response = subprocess.run(
                command,
                env=environment,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=APT_TIMEOUT_S,
            )
    except subprocess.TimeoutExpired as error:
        raise InstallError(f"apt-get {arguments[0]} did not finish in {APT_TIMEOUT_S:.0f} s") from error
    if response.returncode:
        raise InstallError(f"apt-get {arguments[0]} failed: {apt_error_message(response.stdout, response.stderr)}")


def apt_error_message(stdout: str, stderr: str) -> str:
    """Return apt's error message: the first line that starts with "E:", or else the last line."""
    lines = [line.strip() for line in (stderr + "\n" + stdout).splitlines() if line.strip()]
    return next((line for line in lines if line.startswith("E:")), lines[-1] if lines else "no reason given")
