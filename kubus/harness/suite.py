"""The cluster of `kubus run` and `pytest --kubus`, on which a test suite runs that knows nothing about Kubus.

Such a suite expects what it gets from a cluster that was started by hand: it connects to NodePorts, and its Pods
download files. The cluster is therefore the result of a plain `kubus up`, without a network namespace around it.

Everything is done by commands. This keeps the start quick, and is immune to a suite that mocks sockets or the clock.
"""

import contextlib
import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from subprocess import DEVNULL, PIPE, STDOUT, Popen

import kubus.configs
from kubus.cluster import exits
from kubus.harness import python_clients, suite_environment
from kubus.harness.cluster_usage import ClusterUsage, describe_unused_cluster
from kubus.harness.guardian import PYTHON_MODULE, Guardian
from kubus.harness.hidden_kubeconfigs import SERVICE_ACCOUNT_DIR, HiddenKubeconfigs
from kubus.kind import SUITE_VARIABLE
from kubus.kind.script import script_for_suite
from kubus.runtime.system import deletion

KUBUS = (*PYTHON_MODULE, "kubus.cli.main")
# By its path, because the name would select a file `stock` of the user's project.
DEFAULT_CONFIG = Path(kubus.configs.__file__).with_name("stock.yaml")
PREFERRED_PARENT = "/var/tmp"  # /tmp is often in memory, and too small for images
KEPT_MARKER = "kept"  # a file, because the process that keeps a cluster may not be its owner
REPORT_TIMEOUT_S = 120.0  # a suite may have broken the API server, and its cluster must still be removed
SERVICE_ACCOUNT_TOKEN = str(SERVICE_ACCOUNT_DIR / "token")
UNREACHABLE_KUBECONFIG = {
    "apiVersion": "v1",
    "kind": "Config",
    "current-context": "none",
    "contexts": [{"name": "none", "context": {"cluster": "none", "user": "none"}}],
    "clusters": [{"name": "none", "cluster": {"server": "https://127.0.0.1:1"}}],
    "users": [{"name": "none", "user": {"token": "none"}}],
}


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
        self.scratch_dir = self.data_dir.with_suffix(".suite")
        self.scratch_dir.mkdir(0o700, exist_ok=running is not None)
        self.kubeconfig = self.data_dir / "kubeconfig"
        self._pid = os.getpid()
        self._environment = os.environ | {"KUBUS_DATA_DIR": str(self.data_dir)}
        removal = [*PYTHON_MODULE, __name__, str(self.data_dir), str(self.scratch_dir)]
        self._guardian = None if running else Guardian(removal, environment=self._environment)
        self._hidden: HiddenKubeconfigs | None = None
        self._usage = ClusterUsage(self.data_dir, self._environment) if running else None
        if self._usage:
            self._usage.ignore_earlier_requests()

    @property
    def is_kept(self) -> bool:
        return (self.scratch_dir / KEPT_MARKER).exists()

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

    def hide_kubeconfigs(self) -> None:
        """Let the commands of `prepare_command` find this cluster in each of the user's files. Raises HidingError."""
        self._hidden = HiddenKubeconfigs(self.kubeconfig, self.scratch_dir)

    def prepare_command(self, command: Sequence[str]) -> Sequence[str]:
        return self._hidden.inside(command) if self._hidden else command

    def is_used(self) -> bool:
        """Return False if the cluster has received no request since its start, other than those of this object."""
        return self._usage is None or self._usage.is_used()

    def describe_usage(self, hiding_option: str) -> list[str]:
        """Return the lines that say why the suite may have reached another cluster. Call this once, at the end."""
        if self._usage is None:
            return []
        created = self._usage.describe_created_clusters()
        if not self.is_used():
            return [*created, describe_unused_cluster("" if self._hidden or created else hiding_option)]
        return [*created, *self._usage.describe_port_conflicts()]

    def skip_start(self) -> None:
        """Provide a kubeconfig that clients can load, but that leads to no cluster."""
        self.kubeconfig = self.scratch_dir / "kubeconfig"
        self.kubeconfig.write_text(json.dumps(UNREACHABLE_KUBECONFIG))

    def prepare_environment(self) -> dict[str, str]:
        """Return the environment in which clients find this cluster, and create the files that it names."""
        environment = suite_environment.redirected(self._environment, self.kubeconfig, self._read_context)
        environment["KUBECACHEDIR"] = str(self.scratch_dir / "cache")  # kubectl would keep a cache for each port
        environment[SUITE_VARIABLE] = str(self.data_dir)
        environment["PATH"] = self._link_programs(suite_environment.users_search_path(environment))
        if os.path.exists(SERVICE_ACCOUNT_TOKEN):
            (self.scratch_dir / "python").mkdir()
            shutil.copy(python_clients.__file__, self.scratch_dir / "python/sitecustomize.py")
            directories = (str(self.scratch_dir / "python"), environment.get("PYTHONPATH"))
            environment["PYTHONPATH"] = os.pathsep.join(filter(None, directories))
        return environment | (self._hidden.variables if self._hidden else {})

    def redirect(self, environment: Mapping[str, str]) -> dict[str, str]:
        """Return an environment in which the variables of clients name this cluster."""
        return suite_environment.redirected(environment, self.kubeconfig, self._read_context)

    def describe_problems(self) -> str:
        return self._output_of(*KUBUS, "problems")

    def save_artifacts(self, directory: Path) -> str:
        """Save logs and objects, and return a message about the result."""
        return self._output_of(*PYTHON_MODULE, "kubus.harness.artifacts", str(self.data_dir), str(directory))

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
        if self._hidden:
            self._hidden.close()
        self._usage = self._hidden = None
        if self._guardian is None:
            return ""
        error = "" if self.is_kept else _purge(self.data_dir, self._environment)
        _remove_directory(self.scratch_dir)
        self._guardian.close()  # not after an interruption, so that the guardian finishes the work
        return error

    def _read_context(self) -> str:
        from kubus.cluster.keys.kubeconfig_merge import current_context

        return current_context(self.kubeconfig.read_text())

    def _link_programs(self, search_path: str) -> str:
        """Add this kubus and its kind to a PATH, and the extra's kubectl if it has none, but not their python."""
        links = self.scratch_dir / "bin"
        links.mkdir()
        for name in ["kubus"] if shutil.which("kubectl", path=search_path) else ["kubus", "kubectl"]:
            if program := shutil.which(name, path=sysconfig.get_path("scripts")):
                (links / name).symlink_to(program)
        (links / "kind").write_bytes(script_for_suite(shutil.which("kind", path=search_path), links / ".own-kind"))
        (links / "kind").chmod(0o755)
        return os.pathsep.join([str(links), search_path])

    def _output_of(self, *command: str) -> str:
        """A failed test's mock of `subprocess.Popen` is still active, but misses the imported name."""
        self.is_used()  # before this command adds its own requests
        with Popen(command, env=self._environment, stdin=DEVNULL, stdout=PIPE, stderr=STDOUT) as process:
            try:
                return process.communicate(timeout=REPORT_TIMEOUT_S)[0].decode(errors="replace").strip()
            except subprocess.TimeoutExpired:
                return f"The cluster did not respond within {REPORT_TIMEOUT_S:.0f} s."
            finally:
                process.kill()
                if self._usage:
                    self._usage.ignore_earlier_requests()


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
    if directory.exists():
        deletion.remove_tree(directory, inside=directory.parent)


if __name__ == "__main__":  # the guardian's command
    _purge(Path(sys.argv[1]))
    _remove_directory(Path(sys.argv[2]))
