"""The cluster of `kubus run` and `pytest --kubus`, on which a test suite runs that knows nothing about Kubus.

Such a suite expects what it gets from a cluster that was started by hand: it connects to NodePorts, and its Pods
download files. The cluster is therefore the result of a plain `kubus up`, without a network namespace around it.

Everything is done by commands. This keeps the start quick, and is immune to a suite that mocks sockets or the clock.
"""

import contextlib
import os
import shlex
import shutil
import signal
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from subprocess import DEVNULL, PIPE, STDOUT, Popen

import kubus.configs
from kubus.cluster import exits
from kubus.cluster.redirection.redirection import Launch, Redirection, Scope, recover_homes
from kubus.cluster.redirection.variables import users_search_path
from kubus.harness.cluster_usage import ClusterUsage
from kubus.harness.guardian import PYTHON_MODULE, Guardian
from kubus.kind import SUITE_VARIABLE
from kubus.kind.script import script
from kubus.path_checks import path_exists
from kubus.progress import QUIET_WAITS_VARIABLE
from kubus.runtime.system import deletion

KUBUS = (*PYTHON_MODULE, "kubus.cli.main")
# By its path, because the name would select a file `stock` of the user's project.
DEFAULT_CONFIG = Path(kubus.configs.__file__).with_name("stock.yaml")
PREFERRED_PARENT = "/var/tmp"  # /tmp is often in memory, and too small for images
KEPT_MARKER = "kept"  # a file, because the process that keeps a cluster may not be its owner
REPORT_TIMEOUT_S = 120.0  # a suite may have broken the API server, and its cluster must still be removed
USED_MARKER = "used"  # the suite has tested on a cluster that pytest has started for it
ARTIFACTS_VARIABLE = "KUBUS_SUITE_ARTIFACTS"  # the directory of `kubus run --artifacts`
# In a user namespace, the real sudo would only complain about the owner of its files.
SUDO_SCRIPT = """#!/bin/sh
echo 'kubus: sudo cannot work while your kubeconfigs are hidden; to accept the risk, set KUBUS_HIDE_KUBECONFIGS=0' >&2
exit 1
"""
UNUSED_REASON = "the suite sent no request to its temporary cluster, so it has tested another cluster or none"


class StartError(Exception):
    """`kubus up` has failed with this exit status, and has reported why."""

    def __init__(self, status: int) -> None:
        super().__init__("the temporary cluster did not start")
        self.status = status if status > 0 else exits.FAILURE


class SuiteCluster:
    """A cluster that is removed by `close`, or after the death of this process.

    `scratch_dir` has the files that only the suite needs, which are removed even if the cluster is kept.
    `running` is the data directory of such a cluster that another process owns and removes.
    """

    def __init__(self, running: Path | None = None) -> None:
        parent = PREFERRED_PARENT if os.access(PREFERRED_PARENT, os.W_OK) else None
        self.data_dir = running or Path(tempfile.mkdtemp(prefix="kubus-run-", dir=parent))
        self.scratch_dir = _scratch_dir_of(self.data_dir)
        self.scratch_dir.mkdir(0o700, exist_ok=running is not None)
        self.kubeconfig = self.data_dir / "kubeconfig"
        self._pid = os.getpid()
        self._environment = os.environ | {"KUBUS_DATA_DIR": str(self.data_dir), QUIET_WAITS_VARIABLE: "1"}
        removal = [*PYTHON_MODULE, __name__, str(self.data_dir), str(self.scratch_dir)]
        self._guardian = None if running else Guardian(removal, environment=self._environment)
        self._redirection: Redirection | None = None
        self._usage = ClusterUsage(self.data_dir, self._environment) if running else None
        if self._usage:
            self._usage.ignore_earlier_requests()

    @property
    def is_kept(self) -> bool:
        return path_exists(self.scratch_dir / KEPT_MARKER)

    def start(self, up_options: Sequence[str], report: Callable[[str], None], pass_fds: Sequence[int] = ()) -> None:
        """Run `kubus up`, and report each line of its notices and errors. Raises StartError."""
        assert self._guardian, "another process has started this cluster"
        self._usage = ClusterUsage(self.data_dir, self._environment)
        with self._guardian.start_and_await(
            [*KUBUS, "up", "--detach", "--quiet", "--temporary", "--port=0", *up_options],
            env=self._environment,
            stdout=PIPE,
            stderr=STDOUT,
            pass_fds=pass_fds,
            start_new_session="--install-missing" not in up_options,  # sudo asks for a password on the terminal
        ) as up:
            try:
                for line in up.stdout or ():
                    report(line.decode(errors="replace").rstrip().removeprefix("kubus: "))
            except BaseException:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(up.pid, signal.SIGINT)
                up.communicate()
                raise
        if up.returncode:
            raise StartError(up.returncode)
        self._usage.ignore_earlier_requests()

    def is_used(self) -> bool:
        """Return False if the cluster has received no request since its start, other than those of this object."""
        return self._usage is None or path_exists(self.scratch_dir / USED_MARKER) or self._usage.is_used()

    def describe_created_clusters(self) -> list[str]:
        return self._usage.describe_created_clusters() if self._usage else []

    def describe_port_conflicts(self) -> list[str]:
        """Return the ports of the suite's objects at which another cluster may have responded."""
        return self._usage.describe_port_conflicts() if self._usage else []

    def redirect(self, scope: Scope, hides: bool | None) -> Launch:
        """Return how to start the suite. Raises OtherClusterError or OSError.

        If the cluster has not been started, clients get a kubeconfig that they can load, but that leads to no cluster.
        """
        data_dir = self.data_dir if self._usage else None
        self._redirection = Redirection(data_dir, scope, hides=hides, parent=self.scratch_dir)
        self.kubeconfig = self._redirection.kubeconfig
        launch = self._redirection.launch()
        environment = dict(launch.environment)
        environment["KUBECACHEDIR"] = str(self.scratch_dir / "cache")  # kubectl would keep a cache for each port
        environment[SUITE_VARIABLE] = environment["KUBUS_DATA_DIR"] = str(self.data_dir)
        environment["PATH"] = self._link_programs(users_search_path(environment), is_hidden=bool(launch.enter))
        return Launch(environment, launch.enter)

    def describe_problems(self) -> str:
        with self._ignoring_requests():
            return _output_of(self.data_dir, *KUBUS, "problems")

    def save_artifacts(self, directory: Path) -> str:
        with self._ignoring_requests():
            return save_artifacts(self.data_dir, directory)

    def keep(self) -> str:
        """Let the cluster outlast `close`, and return how to use and delete it."""
        (self.scratch_dir / KEPT_MARKER).touch()
        data_dir = shlex.quote(str(self.data_dir))
        return (
            "The cluster keeps running. To use it, and then to delete it:\n"
            f"    export KUBECONFIG={shlex.quote(str(self.kubeconfig))} KUBUS_DATA_DIR={data_dir}\n"
            f"    kubus down --purge --data-dir {data_dir}"
        )

    def close(self) -> str:
        """Remove the cluster unless it is kept. Return an error message, or "". A forked child does nothing."""
        if os.getpid() != self._pid:
            return ""
        if self._usage:
            self._usage.close()
        if self._redirection:
            self._redirection.close()
        self._usage = self._redirection = None
        if self._guardian is None:
            return ""
        error = "" if self.is_kept else _purge(self.data_dir, self._environment)
        _remove_directory(self.scratch_dir)
        self._guardian.close()  # not after an interruption, so that the guardian finishes the work
        return error

    def _link_programs(self, search_path: str, *, is_hidden: bool) -> str:
        """Add this kubus and its kind to a PATH, and the extra's kubectl if it has none, but not their python."""
        links = self.scratch_dir / "bin"
        links.mkdir()
        for name in ["kubus"] if shutil.which("kubectl", path=search_path) else ["kubus", "kubectl"]:
            if program := shutil.which(name, path=sysconfig.get_path("scripts")):
                (links / name).symlink_to(program)
        (links / "kind").write_bytes(script())
        (links / "kind").chmod(0o755)
        if is_hidden and os.geteuid() and shutil.which("sudo", path=search_path):
            (links / "sudo").write_text(SUDO_SCRIPT)
            (links / "sudo").chmod(0o755)
        return os.pathsep.join([str(links), search_path])

    @contextlib.contextmanager
    def _ignoring_requests(self) -> Iterator[None]:
        """Kubus' own examination is no use of the cluster."""
        self.is_used()
        try:
            yield
        finally:
            if self._usage:
                self._usage.ignore_earlier_requests()


def save_artifacts(data_dir: Path, directory: Path) -> str:
    """Save logs and objects, and return a message about the result."""
    return _output_of(data_dir, *PYTHON_MODULE, "kubus.harness.artifacts", str(data_dir), str(directory))


def _output_of(data_dir: Path, *command: str) -> str:
    """A failed test's mock of `subprocess.Popen` is still active, but misses the imported name."""
    environment = os.environ | {"KUBUS_DATA_DIR": str(data_dir), QUIET_WAITS_VARIABLE: "1"}
    with Popen(command, env=environment, stdin=DEVNULL, stdout=PIPE, stderr=STDOUT) as process:
        try:
            return process.communicate(timeout=REPORT_TIMEOUT_S)[0].decode(errors="replace").strip()
        except subprocess.TimeoutExpired:
            return f"The cluster did not respond within {REPORT_TIMEOUT_S:.0f} s."
        finally:
            process.kill()


def describe_doubts(doubts: Sequence[str], *, has_passed: bool) -> list[str]:
    """Return the last lines of a run. The doubts may also explain why a suite has failed."""
    return [f"inconclusive: {doubt}" if has_passed else doubt for doubt in doubts]


def surrounding_run() -> Path | None:
    """Return the data directory of the running suite's cluster, if this process is part of such a suite."""
    value = os.environ.get(SUITE_VARIABLE, "")
    return Path(value) if value and os.path.isdir(_scratch_dir_of(Path(value))) else None


def mark_as_used(data_dir: Path) -> None:
    (_scratch_dir_of(data_dir) / USED_MARKER).touch()


def _scratch_dir_of(data_dir: Path) -> Path:
    return data_dir.with_suffix(".suite")


def _purge(data_dir: Path, environment: dict[str, str] | None = None) -> str:
    """Return an error message, or "". After an error, the data directory stays, because another purge needs it."""
    if any(data_dir.glob("*")):
        words = ("down", "--purge", "--yes", "--data-dir", str(data_dir))
        done = subprocess.run(
            [*KUBUS, *words],
            env=environment,
            input="",
            capture_output=True,
            text=True,
            check=False,
            start_new_session=True,  # Ctrl-C in the terminal must not leave the cluster half removed
        )
        if done.returncode:
            return f"The cluster was not removed; run `kubus {shlex.join(words)}`.\n{done.stderr.strip()}"
    _remove_directory(data_dir)
    return ""


def _remove_directory(directory: Path) -> None:
    if path_exists(directory):
        deletion.remove_tree(directory, inside=directory.parent)


if __name__ == "__main__":  # the guardian's command
    _purge(Path(sys.argv[1]))
    recover_homes(Path(sys.argv[2]))
    _remove_directory(Path(sys.argv[2]))
