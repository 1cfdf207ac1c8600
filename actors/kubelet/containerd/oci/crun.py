"""A self-test that checks with a test container that crun works on this machine and behaves like runc.

The container has a Pod's namespaces, mounts, limits and seccomp filter. It uses the OCI spec version of this machine's
containerd, because crun before 1.14.3 rejects that of containerd 2. Its exit status reports whether a read-only mount
stayed read-only and whether an unknown user got a HOME. `crun_script` works around the differences. If the container
cannot run, Pods use runc.
"""

import contextlib
import json
import os
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from kubus.actors.kubelet.containerd.oci.crun_script import (
    UNIFIED_CGROUP_MOUNT,
    CrunWorkarounds,
    render_wrapper_script,
    write_wrapper_script,
)
from kubus.actors.kubelet.runtime import pause_profile
from kubus.containerd.handlers import CRUN, CrunSelfTestResult
from kubus.containerd.paths import ContainerdPaths
from kubus.node import mounting
from kubus.node.machine import CGROUP_ROOT, V2_SETTINGS, find_busybox, uses_cgroups
from kubus.path_checks import is_directory, path_exists
from kubus.runtime.system import deletion
from kubus.runtime.system.command import find_program
from kubus.runtime.system.files import Fingerprint, file_fingerprint
from kubus.runtime.system.mountinfo import MountEntry, own_mounts

TRIAL_TIMEOUT_S = 10.0  # a trial takes 0.02 s; on a failing disk, fall back to runc
TRIAL_MEMORY_BYTES = 64 * 1024 * 1024
TRIAL_CPU_SHARES = 1024  # the default weight; with less, a busy machine delays the trial by seconds
TRIAL_USER = 54321  # not in the trial's /etc/passwd
MAX_REPORTED_STDERR_CHARS = 300  # characters of crun's stderr to report
OLDEST_OCI_SPEC_VERSION = "1.0.2"  # the oldest OCI spec version of a containerd with CRI v1
# The test container's exit status is a sum of these flags. OCI runtimes do not fail with such a status.
EXIT_FLAG_RAN, EXIT_FLAG_MOUNT_FLAGS_KEPT, EXIT_FLAG_HAS_HOME = 64, 1, 2
TRIAL_CONTAINER_SCRIPT = f"""s={EXIT_FLAG_RAN}
(: > /kept/file) 2>/dev/null || s=$((s + {EXIT_FLAG_MOUNT_FLAGS_KEPT}))
[ "$HOME" = / ] && s=$((s + {EXIT_FLAG_HAS_HOME}))
exit $s"""

# Nodes are prepared in a short-lived child process, so a result does not outlive the start that produced it.
_passed_trials: dict[tuple[Path, str, Fingerprint, CrunWorkarounds], int] = {}


def probe_crun(paths: ContainerdPaths) -> CrunSelfTestResult:
    """Check that crun works by running a test container in a dedicated cgroup, and write crun's wrapper script."""
    program, busybox = find_program(CRUN), find_busybox()
    if program is None:
        return CrunSelfTestResult(fault="crun is not installed")
    if busybox is None:
        return CrunSelfTestResult(fault="cannot check that crun works, because no static busybox is installed")
    hidden = cgroup2_controllers(UNIFIED_CGROUP_MOUNT)
    shared = has_shared_propagation(UNIFIED_CGROUP_MOUNT, own_mounts())
    workarounds = CrunWorkarounds(hide_unified=bool(hidden), is_shared=shared)
    try:
        passed, failure = _run_trial(workarounds, program, busybox, paths)
        if failure:
            return CrunSelfTestResult(fault=f"crun failed to run a test container: {failure}")
        keeps_flags = bool(passed & EXIT_FLAG_MOUNT_FLAGS_KEPT)
        workarounds = CrunWorkarounds(
            bool(hidden), shared, keep_flags=not keeps_flags, set_home=not passed & EXIT_FLAG_HAS_HOME
        )
        used = _write_crun_wrapper(workarounds, program, busybox, paths, paths.crun_script)
    except OSError as error:
        return CrunSelfTestResult(fault=f"cannot run a test container with crun: {error}")
    return CrunSelfTestResult(used, describe_crun_workarounds(workarounds, hidden), keeps_flags=keeps_flags)


def _run_trial(workarounds: CrunWorkarounds, program: str, busybox: Path, paths: ContainerdPaths) -> tuple[int, str]:
    """Return the result of `_run_test_container`. The nodes of one start share a successful trial. Raises OSError."""
    key = (paths.data_dir, program, file_fingerprint(Path(program)), workarounds)
    if key not in _passed_trials:
        script = paths.crun_script.with_suffix(".trial")  # running containers may depend on the current script
        try:
            wrapper = _write_crun_wrapper(workarounds, program, busybox, paths, script)
            passed, failure = _run_test_container(wrapper, busybox, paths.crun_self_test_cgroup)
        finally:
            script.unlink(missing_ok=True)
        if failure:
            return passed, failure
        _passed_trials[key] = passed
    return _passed_trials[key], ""


def _write_crun_wrapper(
    workarounds: CrunWorkarounds, program: str, busybox: Path, paths: ContainerdPaths, script: Path
) -> str:
    """Write the script that runs crun with its workarounds, and return the script's path."""
    write_wrapper_script(script, render_wrapper_script(workarounds, program, str(busybox), paths))
    return str(script)


def describe_crun_workarounds(workarounds: CrunWorkarounds, hidden: str) -> str:
    """Describe the workarounds that are applied to crun."""
    done = (
        [f"runs with {UNIFIED_CGROUP_MOUNT} hidden because it has controllers ({hidden})"]
        if workarounds.hide_unified
        else []
    )
    done += ["is given the mount flags of /dev/shm explicitly"] if workarounds.keep_flags else []
    done += ["is given a HOME for users that are not in /etc/passwd"] if workarounds.set_home else []
    return f"{CRUN}, which {'; '.join(done)}" if done else CRUN


def cgroup2_controllers(hierarchy: Path) -> str:
    """Return the space-separated controllers of a cgroup2 mount, or an empty string for any other path."""
    try:
        return (hierarchy / "cgroup.controllers").read_text().strip()
    except FileNotFoundError, NotADirectoryError:
        return ""


def has_shared_propagation(mount_point: Path, mounts: list[MountEntry]) -> bool:
    """Return whether a mount point has shared propagation. Of stacked mounts, the last one is visible."""
    return next((mount.has_shared_propagation for mount in reversed(mounts) if mount.point == str(mount_point)), False)


def _run_test_container(program: str, busybox: Path, cgroup: str) -> tuple[int, str]:
    """Run a test container with crun. Return (bit flags of the checks it passed, error message). Raises OSError."""
    with tempfile.TemporaryDirectory(prefix="kubus-crun-") as temporary_dir:
        bundle, readonly_dir = Path(temporary_dir), Path(temporary_dir) / "kept"
        for directory in (bundle / "rootfs" / "etc", bundle / "layer", readonly_dir):
            directory.mkdir(parents=True)
        (bundle / "rootfs" / "etc" / "passwd").write_text("root:x:0:0::/root:/bin/sh\n")
        specification = self_test_container_spec(
            busybox, readonly_dir, cgroup, oci_version(), is_unified=cgroup2_controllers(CGROUP_ROOT) != ""
        )
        (bundle / "config.json").write_text(json.dumps(specification, separators=(",", ":")))
        identity = f"kubus-trial-{os.getpid()}"
        command = [program, "--root", str(bundle / "records")]
        try:
            mounting.mount_layers([str(bundle / "layer")], readonly_dir)
            status, problem = _run_program([*command, "run", "--bundle", temporary_dir, identity])
            return (
                (status - EXIT_FLAG_RAN, "")
                if EXIT_FLAG_RAN <= status <= EXIT_FLAG_RAN + EXIT_FLAG_MOUNT_FLAGS_KEPT + EXIT_FLAG_HAS_HOME
                else (0, problem)
            )
        finally:
            deletion.unmount(readonly_dir, inside=bundle)
            _run_program([*command, "delete", "--force", identity])  # only needed after a failure
            _remove_cgroup(cgroup)


def _run_program(command: Sequence[str]) -> tuple[int, str]:
    try:
        result = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace", timeout=TRIAL_TIMEOUT_S
        )
    except subprocess.TimeoutExpired:
        return -1, f"timed out after {TRIAL_TIMEOUT_S:.0f} s"
    return result.returncode, (result.stderr.strip() or f"exit status {result.returncode}")[:MAX_REPORTED_STDERR_CHARS]


def _remove_cgroup(cgroup: str) -> None:
    """Remove the test container's cgroup from every hierarchy in which crun left it."""
    tops = [CGROUP_ROOT, *(path for path in CGROUP_ROOT.iterdir() if is_directory(path))]
    for top in tops:
        with contextlib.suppress(OSError):  # missing, or still has a stuck process
            (top / cgroup.lstrip("/")).rmdir()


def oci_version() -> str:
    """Return the OCI spec version that containerd writes, as reported by its `ctr` tool."""
    program = find_program("ctr")
    if program is None:
        return OLDEST_OCI_SPEC_VERSION
    try:
        response = subprocess.run([program, "oci", "spec"], capture_output=True, timeout=TRIAL_TIMEOUT_S)
        return str(json.loads(response.stdout)["ociVersion"])
    except subprocess.TimeoutExpired, ValueError, KeyError:
        return OLDEST_OCI_SPEC_VERSION


def self_test_container_spec(
    busybox: Path, readonly_dir: Path, cgroup: str, version: str, *, is_unified: bool
) -> dict[str, Any]:
    """Return the OCI spec of the container that tests crun. The spec resembles that of a Pod's container.

    With cgroup v2, the container also has a cgroup namespace and the v2-only memory settings.
    """
    mounts = [
        _oci_mount("/proc", "proc"),
        _oci_mount("/dev", "tmpfs", "nosuid", "strictatime", "mode=755"),
        _oci_mount("/sys", "sysfs", "nosuid", "noexec", "nodev", "ro"),
        _oci_mount("/sys/fs/cgroup", "cgroup", "nosuid", "noexec", "nodev", "relatime", "ro"),
        {**_oci_mount("/busybox", "bind", "rbind", "rprivate", "ro"), "source": str(busybox)},
        {**_oci_mount("/kept", "bind", "rbind", "rprivate", "rw"), "source": str(readonly_dir)},
    ]
    capabilities = ["CAP_DAC_OVERRIDE", "CAP_NET_BIND_SERVICE"]
    process: dict[str, Any] = {
        "user": {"uid": TRIAL_USER, "gid": TRIAL_USER},
        "args": ["/busybox", "sh", "-c", TRIAL_CONTAINER_SCRIPT],
        "env": ["PATH=/"],
        "cwd": "/",
        "capabilities": dict.fromkeys(("bounding", "effective", "inheritable", "permitted", "ambient"), capabilities),
        "noNewPrivileges": True,
    }
    cgroup_namespace = ("cgroup",) if is_unified else ()
    linux: dict[str, Any] = {
        "cgroupsPath": cgroup,
        "namespaces": [{"type": kind} for kind in ("pid", "ipc", "uts", "mount", "network", *cgroup_namespace)],
        "resources": {
            "devices": [{"allow": False, "access": "rwm"}],
            "memory": {"limit": TRIAL_MEMORY_BYTES},
            "cpu": {"shares": TRIAL_CPU_SHARES},
        },
        "maskedPaths": ["/proc/kcore"],
        "readonlyPaths": ["/proc/sys"],
    }
    if is_unified:
        linux["resources"]["unified"] = dict(V2_SETTINGS)
    if not uses_cgroups():
        del linux["cgroupsPath"], linux["resources"]
    if path_exists(pause_profile.SECCOMP_ACTIONS_PATH):
        linux["seccomp"] = pause_profile.build_seccomp_profile()
    root = {"path": "rootfs", "readonly": False}
    return {"ociVersion": version, "process": process, "root": root, "mounts": mounts, "linux": linux}


def _oci_mount(destination: str, kind: str, *options: str) -> Mapping[str, Any]:
    return {"destination": destination, "type": kind, "source": kind, "options": list(options)}
