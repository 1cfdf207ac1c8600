"""The login session of an ordinary user who can run rootless clusters, for tests that run as root.

The session has its own mount and network namespaces. In them, the user `nobody` has subordinate IDs and a TUN device
with the usual permissions, so that no file or account of the machine changes.
"""

import contextlib
import os
import pwd
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import psutil

from kubus.cluster.machine.install import ROOTLESS_PREREQUISITES
from kubus.harness import network
from kubus.runtime.forkserver.path_access import expose_paths
from kubus.runtime.linux import libc
from kubus.runtime.system import deletion
from tests.support import installed
from tests.support.pages import ROOT
from tests.support.real_tier import need_program
from tests.support.terminal import Terminal

SUBORDINATE_IDS = "nobody:3000000:65536\n"
SETUP_SCRIPT = """set -e
mount --bind "$1" /etc/subuid
mount --bind "$1" /etc/subgid
mount -t tmpfs -o mode=755 none /dev/net
mknod -m 666 /dev/net/tun c 10 200
if [ "$2" ]; then
  umount --lazy /sys/fs/cgroup && mount -t cgroup2 none /sys/fs/cgroup
  mkdir -p "/sys/fs/cgroup/$2/session" && chown -R nobody "/sys/fs/cgroup/$2"
fi
echo ready
exec sleep infinity
"""


class UserSession:
    """A session with an empty home directory. Use `user_session` to create one."""

    def __init__(self, home: Path, namespace: network.Namespace, pid: int, *, wheel: bool, cgroup: str):
        self.home, self.namespace, self._pid, self._wheel = home, namespace, pid, wheel
        self._cgroup = cgroup
        self.data_dir = home / ".local/share/kubus"
        self.subordinate_ids_file = home.with_name("subordinate-ids")  # the session's /etc/subuid and /etc/subgid
        self.terminal = Terminal(self, home)

    def type(self, line: str) -> str:
        """Run a command line as the user and return its output. Fail if its exit status is not 0."""
        return self.terminal.type(line)

    def inside(self, command: list[str]) -> list[str]:
        user = pwd.getpwnam("nobody")
        identity = (f"--setuid={user.pw_uid}", f"--setgid={user.pw_gid}")
        words = ["nsenter", f"--target={self._pid}", "--mount", "--net", *identity, "env", f"-C{self.home}", *command]
        members = f"/proc/{self._pid}/root/sys/fs/cgroup/{self._cgroup}/session/cgroup.procs"
        return ["sh", "-c", f'echo 0 > {members} && exec "$@"', "sh", *words] if self._cgroup else words

    def environment(self) -> dict[str, str]:
        directories = installed.search_path(wheel=self._wheel).split(os.pathsep)
        path = os.pathsep.join(each for each in directories if not each.endswith("/sbin"))  # as on Debian
        programs = {"PATH": path, "CNI_PATH": os.environ.get("CNI_PATH", "")}
        account = {"HOME": str(self.home), "USER": "nobody", "NO_COLOR": "1", "LANG": "C.UTF-8"}
        return account | programs | {"KUBUS_ALLOW_NO_CGROUPS": "1"}  # the session has no delegated controllers

    def processes(self) -> list[str]:
        """Return the command lines of the processes that the session has started and that still run."""
        own, found = Path(f"/proc/{self._pid}/ns/net").stat().st_ino, []
        for process in psutil.process_iter(["cmdline", "status"]):
            with contextlib.suppress(OSError):  # the process has exited
                is_own = (
                    Path(f"/proc/{process.pid}/ns/net").stat().st_ino == own
                    or str(self.home) in Path(f"/proc/{process.pid}/mountinfo").read_text()
                )
                if is_own and process.pid != self._pid and process.info["status"] != psutil.STATUS_ZOMBIE:
                    found.append(f"{process.pid}: {' '.join(process.info['cmdline'])[:100]}")
        return found

    def logs(self) -> str:
        """Return the last warnings and errors of each log, for the report of a failed test."""
        texts = {log.name: log.read_text(errors="replace") for log in self.data_dir.glob("logs/*.log")}
        problems = {name: [line for line in text.splitlines() if '"info"' not in line] for name, text in texts.items()}
        return "\n".join(f"{name}: {line[:1000]}" for name, lines in sorted(problems.items()) for line in lines[-5:])


@contextlib.contextmanager
def user_session(*, wheel: bool = False, delegates_cgroup: bool = False) -> Iterator[UserSession]:
    """Yield a session. Afterwards, purge its default cluster, and check that nothing is left of any cluster.

    With `delegates_cgroup`, the session sees only the cgroup v2 hierarchy, in which the user owns a subtree.
    """
    for need in ROOTLESS_PREREQUISITES:
        need_program(need.name, need.package)
    with contextlib.ExitStack() as stack:
        directory = Path(tempfile.mkdtemp(prefix="kubus-user-", dir="/var/tmp"))
        stack.callback(shutil.rmtree, directory)
        directory.chmod(0o755)
        home, ids = directory / "home", directory / "subordinate-ids"
        home.mkdir(mode=0o700)
        shutil.chown(home, "nobody", pwd.getpwnam("nobody").pw_gid)
        ids.write_text(SUBORDINATE_IDS)
        namespace = network.plain(directory.name)
        stack.callback(namespace.remove)
        cgroup = directory.name if delegates_cgroup else ""
        needed = [sys.prefix, sys.base_prefix, str(ROOT), *installed.search_path(wheel=wheel).split(os.pathsep)[:2]]
        holder = stack.enter_context(
            subprocess.Popen(
                namespace.inside(["sh", "-c", SETUP_SCRIPT, "sh", str(ids), cgroup]),
                stdout=subprocess.PIPE,
                preexec_fn=lambda: isolate_mounts(needed, namespace),
            )
        )
        stack.callback(holder.kill)
        assert holder.stdout.readline() == b"ready\n"
        if cgroup:
            subtree = Path(f"/proc/{holder.pid}/root/sys/fs/cgroup/{cgroup}")
            stack.callback(subtree.rmdir)
            stack.callback((subtree / "session").rmdir)
        session = UserSession(home, namespace, holder.pid, wheel=wheel, cgroup=cgroup)
        try:
            yield session
        except BaseException as error:
            error.add_note(session.logs())
            raise
        finally:
            session.type("kubus down --purge --yes")
        assert session.processes() == []
        assert not session.data_dir.exists()


def become(user: pwd.struct_passwd, installations: list[str]) -> None:
    """Switch to a user who can read the installations, even below a private directory such as .tox or /root."""
    expose_paths(installations, user.pw_uid)
    os.setgroups([])
    os.setgid(user.pw_gid)
    os.setuid(user.pw_uid)


def isolate_mounts(needed: list[str], namespace: network.Namespace) -> None:
    """Enter a mount namespace in which the user can read the installation, and which keeps no other test's mounts."""
    libc.unshare_mounts()
    for top in ("/tmp", "/var/tmp", "/run/netns"):
        for point in reversed(deletion.mounts_below(Path(top))):
            if str(point) != top and point.name != namespace.name:
                deletion.unmount(point, inside=point.parent)
    expose_paths(needed, pwd.getpwnam("nobody").pw_uid, keeps_disks=True)
