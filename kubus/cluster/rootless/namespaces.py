"""Starts, joins and stops the user, mount and network namespaces of a rootless cluster.

RootlessKit creates the namespaces and keeps them open with an idle process. It also connects them to the host's network
through slirp4netns. RootlessKit outlives the supervisor, because containers keep running while the cluster is stopped.

A command joins the namespaces with setns(2), and then runs the same code as root does. There is no PID namespace, so
process IDs are the same inside and outside. The directory DATA/rootless marks a cluster as rootless.
"""

import contextlib
import os
import signal
import subprocess
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path

import msgspec

from kubus import progress
from kubus.api.machine.data_dir_location import is_vacated
from kubus.api.machine.network import instance_id, instance_id_at
from kubus.cluster.keys.child_process import ChildProcess, ForkedTaskError
from kubus.cluster.locking.machine_lock import LockError, machine_lock
from kubus.cluster.rootless import delegation, host_loopback
from kubus.cluster.up.records import CONFIG_RECORD
from kubus.containerd.container_processes import container_pids, pid_namespace_depth, read_proc_file
from kubus.containerd.paths import SHIM_SOCKET_DIR, containerd_paths
from kubus.node import mounting
from kubus.node.machine import CGROUP_ROOT
from kubus.path_checks import find_paths, path_exists
from kubus.runtime.linux import libc
from kubus.runtime.supervisor import datadir, process
from kubus.runtime.supervisor.datadir import ROOTLESS_DIR
from kubus.runtime.system import deletion
from kubus.runtime.system.command import SYSTEM_DIRS, find_program
from kubus.runtime.system.files import atomic_write
from kubus.runtime.system.ownership import is_data_dir
from kubus.runtime.system.user_namespace import IN_MEMORY_DIRECTORIES, ROOTLESS_LINK

RECORD_FILE = "namespaces.json"
ROOTLESSKIT_STATE_DIR = "state"  # RootlessKit deletes this directory when it exits
API_SOCKET_FILE = f"{ROOTLESSKIT_STATE_DIR}/api.sock"
ROOTLESSKIT, SLIRP4NETNS = "RootlessKit", "slirp4netns"
LOG_FILE = "logs/rootlesskit.log"
NAMESPACE_KINDS = ("user", "mnt", "net", "uts", "ipc")  # the user namespace is first, because it grants the privileges
MAX_STATE_DIR_BYTES = 90  # leaves room for the names of RootlessKit's sockets in a Unix socket address
EXIT_TIMEOUT_S = 10.0  # after SIGKILL; only a process that is stuck in the kernel takes longer

# In the namespace, each of these directories is a tmpfs with a symbolic link to every entry of the host's directory.
COPIED_DIRECTORIES = (*IN_MEMORY_DIRECTORIES, Path("/run"))
# The links to these paths are removed, because the host's files belong to root and the cluster needs its own.
PRIVATE_PATHS = ("/run/containerd", "/run/netns", "/run/xtables.lock", "/run/mount", "/run/crun", "/var/lib/cni")
# `host_loopback` blocks Pods from the host's loopback address, in place of --disable-host-loopback.
ROOTLESSKIT_OPTIONS = (
    "--net=slirp4netns",
    "--mtu=65520",  # slirp4netns is several times faster than with an MTU of 1500
    "--slirp4netns-sandbox=auto",
    "--slirp4netns-seccomp=auto",
    "--port-driver=builtin",
    "--propagation=rslave",
    "--utsns",
    "--ipcns",
    *(f"--copy-up={directory}" for directory in COPIED_DIRECTORIES),
)
IDLE_SCRIPT = "echo $$; exec sleep infinity >&-"  # prints its process ID when the namespaces are ready


class RootlessError(Exception):
    """The namespaces of a rootless cluster could not be started, joined or stopped. The message is for the user."""


class Namespaces(msgspec.Struct, frozen=True):
    """The idle process that keeps the user, mount and network namespaces of a rootless cluster alive."""

    data_dir: str
    boot_id: str
    pid: int
    start_time: int
    cgroup: str = ""  # the cluster's delegated cgroup on the host; empty if resource limits are not enforced

    @property
    def kinds(self) -> tuple[str, ...]:
        return (*NAMESPACE_KINDS, "cgroup") if self.cgroup else NAMESPACE_KINDS

    @property
    def rootlesskit_pid(self) -> int:
        """The ID of the RootlessKit process that stays on the host. It is the idle process's grandparent."""
        return _parent_pid(_parent_pid(self.pid))

    @property
    def is_alive(self) -> bool:
        return self.boot_id == process.boot_id() and process.start_time(self.pid) == self.start_time

    def network_pids(self) -> dict[str, int]:
        """Return the processes that connect the namespaces to the host, by name. A missing one has the ID 0."""
        parent, child = self.rootlesskit_pid, _parent_pid(self.pid)
        pids = map(int, filter(str.isdigit, os.listdir("/proc")))
        siblings = (pid for pid in pids if pid != child and _parent_pid(pid) == parent)
        slirp = next((pid for pid in siblings if SLIRP4NETNS.encode() in read_proc_file(pid, "cmdline")), 0)
        return {ROOTLESSKIT: parent, "the child of RootlessKit": child, SLIRP4NETNS: slirp}


def is_inside(data_dir: Path) -> bool:
    """Return whether this process has already joined the namespaces of the cluster in `data_dir`."""
    return _link_target(ROOTLESS_LINK) == str(data_dir.resolve() / ROOTLESS_DIR)


def find_running(data_dir: Path) -> Namespaces | None:
    """Return the namespaces of the cluster in `data_dir`, or None if they do not exist."""
    found = _read_namespaces_file(data_dir)
    return found if found is not None and found.data_dir == str(data_dir.resolve()) and found.is_alive else None


def _read_namespaces_file(data_dir: Path) -> Namespaces | None:
    try:
        return msgspec.json.decode((data_dir / ROOTLESS_DIR / RECORD_FILE).read_bytes(), type=Namespaces)
    except FileNotFoundError, NotADirectoryError, PermissionError, msgspec.DecodeError:
        return None


def nsenter_prefix(data_dir: Path) -> list[str]:
    """Return the command prefix that runs a program in a rootless cluster's network. For other clusters it is empty."""
    found = find_running(data_dir)
    if found is None or is_inside(data_dir):
        return []
    return ["nsenter", f"--target={found.pid}", "--preserve-credentials", "--user", "--mount", "--net"]


# -- faults


def has_exited(data_dir: Path) -> bool:
    """Return whether the cluster has had namespaces since the machine's boot, and has lost them."""
    found = _read_namespaces_file(data_dir)
    return found is not None and found.boot_id == process.boot_id() and not found.is_alive


def resume_paused(found: Namespaces, network_pids: Mapping[str, int]) -> list[str]:
    """Resume those of the processes that a signal has paused, and return their names."""
    return [
        name
        for name, pid in network_pids.items()
        if process.is_stopped(pid)
        and found.is_alive
        and found.rootlesskit_pid in (pid, _parent_pid(pid))  # or else the ID has been reused
        and process.kill(pid, process.start_time(pid), signal.SIGCONT)
    ]


def describe_damage(found: Namespaces, network_pids: Mapping[str, int]) -> str:
    """Return a fault that only new namespaces repair, or an empty string."""
    if not process.start_time(network_pids[SLIRP4NETNS]):
        return f"{SLIRP4NETNS} has exited"
    paths = (Path(found.data_dir, ROOTLESS_DIR, name) for name in (API_SOCKET_FILE, "log"))
    return next((f"{path} was removed" for path in paths if not path_exists(path)), "")


def repair(data_dir: Path, say: Callable[[str], None]) -> None:
    """Resume the namespaces of a stopped cluster, or end them if they are damaged. Raises RootlessError."""
    if (found := find_running(data_dir)) is None:
        return
    resume_paused(found, pids := found.network_pids())
    if not (damage := describe_damage(found, pids)):
        return
    try:
        with machine_lock(data_dir, say):
            if find_running(data_dir) == found and not datadir.lock_holder_pid(data_dir):
                say(f"All containers restart, because {damage}.")
                stop(data_dir)
    except (LockError, OSError) as error:
        raise RootlessError(f"cannot replace the cluster's namespaces: {error}") from error


# -- starting


def ensure_started(data_dir: Path, say: Callable[[str], None]) -> Namespaces:
    """Return the cluster's namespaces, and create them if they do not exist.

    Raises RootlessError, or DataDirError if `data_dir` cannot be used.
    """
    if (found := find_running(data_dir)) is not None:
        return found
    data_dir = data_dir.resolve()
    if not is_data_dir(data_dir):
        with contextlib.suppress(datadir.DataDirInUseError):  # another command is creating it
            datadir.DataDir(data_dir).close()
    try:
        with machine_lock(data_dir, say):
            return find_running(data_dir) or _start_namespaces(data_dir, say)
    except (LockError, OSError) as error:
        raise RootlessError(f"cannot create the cluster's namespaces: {error}") from error


def _start_namespaces(data_dir: Path, say: Callable[[str], None]) -> Namespaces:
    if pid := datadir.lock_holder_pid(data_dir):
        raise RootlessError(f"RootlessKit has exited, and the cluster (pid {pid}) is still stopping; try again")
    stop(data_dir)  # containers in earlier namespaces could not be reached, and would run twice
    directory = data_dir / ROOTLESS_DIR
    (directory / "log").mkdir(parents=True, exist_ok=True)
    deletion.remove_tree(directory / ROOTLESSKIT_STATE_DIR, inside=directory)
    try:
        with progress.waiting("Starting RootlessKit"):
            ChildProcess([lambda: _create_namespaces(data_dir, say)]).wait()  # this process stays outside
    except ForkedTaskError as error:
        stop(data_dir)
        raise RootlessError(str(error)) from error
    started = find_running(data_dir)
    if started is None:
        raise RootlessError(f"RootlessKit exited right after it started; see {data_dir / LOG_FILE}")
    return started


def _create_namespaces(data_dir: Path, say: Callable[[str], None]) -> None:
    """Start RootlessKit and prepare its namespaces. They are recorded last, so that incomplete ones are never used."""
    cgroup = None
    if not (obstacle := delegation.why_limits_unavailable()):
        try:
            cgroup = delegation.create_and_join_cgroup(instance_id(data_dir))
        except OSError as error:
            say(f"The delegated cgroup cannot be used: {error}.")
            obstacle = "the cluster's cgroup cannot be created"
    if (refusal := delegation.refusal_without_limits(obstacle)) and not _has_run_without_limits(data_dir):
        raise RootlessError(refusal)
    pid = _start_rootlesskit(data_dir, has_cgroup=cgroup is not None)
    started = Namespaces(str(data_dir), process.boot_id(), pid, process.start_time(pid), str(cgroup or ""))
    if cgroup is not None:
        delegation.enable_controllers_for_children(cgroup)
        if notice := delegation.logout_notice(cgroup):
            say(notice)
    _enter_namespaces(started, started.kinds)
    _prepare_file_systems(started)
    host_loopback.install_rules()
    atomic_write(data_dir / ROOTLESS_DIR / RECORD_FILE, msgspec.json.encode(started))


def _has_run_without_limits(data_dir: Path) -> bool:
    previous = _read_namespaces_file(data_dir)
    return path_exists(data_dir / CONFIG_RECORD) and not (previous and previous.cgroup)


def rootlesskit_options() -> list[str]:
    """Return the options for the installed RootlessKit. Releases before 2.0 reject `--print-semver`."""
    command = [find_program("rootlesskit") or "rootlesskit", "--print-semver=major"]
    major = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False).stdout.strip()
    # To preserve the addresses of remote clients, release 3 would add its own packet marks and routes to the node's.
    return [*ROOTLESSKIT_OPTIONS, *(["--source-ip-transparent=false"] if major.isdigit() and int(major) >= 3 else [])]


def _start_rootlesskit(data_dir: Path, *, has_cgroup: bool) -> int:
    """Start RootlessKit as a daemon, and return the ID of the idle process in its namespaces."""
    directory, log_path = data_dir / ROOTLESS_DIR, data_dir / LOG_FILE
    fits = len(os.fsencode(directory / ROOTLESSKIT_STATE_DIR)) <= MAX_STATE_DIR_BYTES
    state_dir = (directory if fits else Path("/proc/self/cwd")) / ROOTLESSKIT_STATE_DIR
    options = [f"--state-dir={state_dir}", *rootlesskit_options(), *(["--cgroupns"] if has_cgroup else [])]
    idle = ["sh", "-c", IDLE_SCRIPT, _process_label(data_dir)]
    log_path.parent.mkdir(exist_ok=True)
    with (
        log_path.open("w") as log,
        subprocess.Popen(
            ["setsid", "--fork", find_program("rootlesskit") or "rootlesskit", *options, *idle],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=log,
            cwd=directory,
            env=os.environ | {"PATH": _path_with_system_dirs()},
        ) as launcher,
    ):
        assert launcher.stdout is not None
        line = launcher.stdout.readline().strip()
    if not line.isdigit():
        errors = [each for each in log_path.read_text(errors="replace").splitlines() if "level=warn" not in each]
        raise RootlessError(f"RootlessKit failed to start: {' '.join(errors) or 'it gave no reason'}")
    return int(line)


def _process_label(real_path: Path) -> str:
    """Return the command-line argument that marks RootlessKit processes as belonging to this cluster."""
    return f"kubus-{instance_id_at(real_path)}"


def _path_with_system_dirs() -> str:
    """Return PATH with the directories of programs such as `ip`, which an ordinary user's PATH may lack."""
    return os.pathsep.join(dict.fromkeys([*os.get_exec_path(), *SYSTEM_DIRS]))


def _prepare_file_systems(namespaces: Namespaces) -> None:
    """Mount private versions of the system directories that a node writes to. Call this inside the namespaces."""
    data_dir = Path(namespaces.data_dir)
    for path in PRIVATE_PATHS:
        Path(path).unlink(missing_ok=True)
    SHIM_SOCKET_DIR.mkdir(0o700, parents=True)  # with containerd's mode, 0600, `kubus status` could not reach the shims
    for directory in filter(data_dir.is_relative_to, COPIED_DIRECTORIES):
        # The cluster's ID derives from the real path of the data directory, which a link would change.
        link = directory / data_dir.relative_to(directory).parts[0]
        target = link.resolve()
        link.unlink()
        link.mkdir()
        mounting.bind_recursively(target, link)
    if not data_dir.is_relative_to("/var/log"):
        mounting.bind_recursively(data_dir / ROOTLESS_DIR / "log", Path("/var/log"))
    if namespaces.cgroup:
        mounting.mount_cgroup2(CGROUP_ROOT)
    mounting.make_all_mounts_shared()
    ROOTLESS_LINK.unlink(missing_ok=True)
    ROOTLESS_LINK.symlink_to(data_dir / ROOTLESS_DIR)


# -- joining


def join(data_dir: Path, say: Callable[[str], None]) -> None:
    """Move this process, which must have one thread, into the cluster's namespaces. Raises RootlessError."""
    if is_inside(data_dir):
        return
    from kubus.api.machine.own_address import own_address

    namespaces, host_address = ensure_started(data_dir, say), own_address()
    try:
        if namespaces.cgroup:
            delegation.join(Path(namespaces.cgroup) / delegation.PROCESSES_CGROUP)
        working_directory = os.getcwd()
        _enter_namespaces(namespaces, namespaces.kinds)
        os.chdir(working_directory)
    except OSError as error:
        raise RootlessError(f"cannot join the namespaces of process {namespaces.pid}: {error}") from error
    os.environ["PATH"] = _path_with_system_dirs()
    os.environ["ROOTLESSKIT_STATE_DIR"] = str(ROOTLESS_LINK / ROOTLESSKIT_STATE_DIR)
    if host_address != "127.0.0.1":
        os.environ["KUBUS_HOST_ADDRESS"] = host_address


def join_user_namespace(data_dir: Path, say: Callable[[str], None]) -> None:
    """Join only the cluster's user namespace, to access files that containers own. Raises RootlessError."""
    if is_inside(data_dir):
        return
    namespaces = ensure_started(data_dir, say)
    try:
        _enter_namespaces(namespaces, ["user"])
    except OSError as error:
        raise RootlessError(f"cannot join the user namespace of process {namespaces.pid}: {error}") from error


def _enter_namespaces(namespaces: Namespaces, kinds: Sequence[str]) -> None:
    with contextlib.ExitStack() as stack:
        files = [stack.enter_context(open(f"/proc/{namespaces.pid}/ns/{kind}", "rb")) for kind in kinds]
        if not namespaces.is_alive:  # otherwise the files could belong to a new process with the same ID
            raise ProcessLookupError("the process has exited")
        for file in files:
            libc.setns(file.fileno(), file.name)


# -- stopping


def stop(data_dir: Path) -> bool:
    """Kill RootlessKit and every other process in the cluster's namespaces, and return whether there were any.

    The kernel then removes the namespaces with all their mounts, links and rules. This also works if the data directory
    was deleted or moved. Raises RootlessError.
    """
    data_dir = data_dir.resolve()
    paths, recorded = [data_dir], _read_namespaces_file(data_dir)
    if recorded is not None and is_vacated(Path(recorded.data_dir), data_dir):
        paths.append(Path(recorded.data_dir))
    has_killed = False
    for path in paths:
        while started := {pid: time for pid in _cluster_pids(path) if (time := process.start_time(pid))}:
            has_killed = True
            _kill_processes(started)
        try:
            delegation.remove(instance_id_at(path))
        except OSError as error:
            raise RootlessError(f"cannot remove the cluster's cgroup: {error}") from error
    return has_killed


def discard_if_unused(data_dir: Path) -> None:
    """Remove the rootless namespaces if the command failed before it created a cluster. Raises RootlessError."""
    if is_data_dir(data_dir) and not datadir.lock_holder_pid(data_dir) and not path_exists(data_dir / CONFIG_RECORD):
        stop(data_dir)
        with contextlib.suppress(PermissionError):  # there may be volumes
            if not find_paths(data_dir, "volumes/*"):  # otherwise a purge needs the user namespace to delete them
                remove_state(data_dir)


def remove_state(data_dir: Path) -> None:
    """Delete the files of namespaces in which no cluster was created."""
    if is_data_dir(data_dir):
        with contextlib.suppress(OSError):  # the caller is reporting why it failed; a purge removes what remains
            deletion.remove_tree(data_dir / ROOTLESS_DIR, inside=data_dir)


def _kill_processes(start_time_by_pid: dict[int, int]) -> None:
    for pid, start_time in start_time_by_pid.items():
        try:
            process.kill(pid, start_time, signal.SIGKILL)
        except PermissionError as error:
            raise RootlessError(f"cannot kill process {pid} of the cluster: {error.strerror}") from error
    for pid, start_time in start_time_by_pid.items():
        if not process.wait_for_exit(pid, start_time, EXIT_TIMEOUT_S):
            raise RootlessError(f"process {pid} of the cluster did not exit after SIGKILL")


def _cluster_pids(data_dir: Path) -> list[int]:
    """Return RootlessKit, its children, and all processes in the cluster's user namespace, except this process."""
    pids = [int(name) for name in os.listdir("/proc") if name.isdigit() and int(name) != os.getpid()]
    link, label = str(data_dir / ROOTLESS_DIR), os.fsencode(_process_label(data_dir))
    on_host = [pid for pid in pids if not pid_namespace_depth(pid)]  # a cluster in a container may have the same path
    daemons = [pid for pid in on_host if _is_rootlesskit(read_proc_file(pid, "cmdline").split(b"\0"), label)]
    children = [pid for pid in pids if daemons and _parent_pid(pid) in daemons]
    known = [pid for pid in on_host if _link_target(Path(f"/proc/{pid}/root{ROOTLESS_LINK}")) == link]
    known += [
        pid for node in data_dir.glob("nodes/*/") for pid in container_pids(containerd_paths(data_dir, node.name))
    ]
    user_namespaces = set(_rootless_user_namespaces(known))
    members = [pid for pid in pids if _link_target(Path(f"/proc/{pid}/ns/user")) in user_namespaces]
    return list(dict.fromkeys([*daemons, *children, *members]))


def _is_rootlesskit(arguments: Sequence[bytes], label: bytes) -> bool:
    return os.path.basename(arguments[0]) == b"rootlesskit" and list(arguments[-2:]) == [label, b""]


def _rootless_user_namespaces(pids: Iterable[int]) -> Iterator[str]:
    """Yield the user namespaces of the given processes in which UID 0 is mapped to a single host user."""
    for pid in pids:
        namespace = _link_target(Path(f"/proc/{pid}/ns/user"))
        if namespace and read_proc_file(pid, "uid_map").split()[0:3:2] == [b"0", b"1"]:
            yield namespace


def _parent_pid(pid: int) -> int:
    fields = read_proc_file(pid, "stat").rpartition(b")")[2].split()
    return int(fields[1]) if fields else 0


def _link_target(path: Path) -> str:
    try:
        return os.readlink(path)
    except OSError:  # there is no such link, or it belongs to another user's process
        return ""
