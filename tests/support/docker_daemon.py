"""A private Docker daemon for tests, with its own socket, data root and containerd, in a test's network namespace.

Debian's packages are unpacked instead of installed, because an installation would start a system-wide daemon.
KUBUS_TEST_DOCKER names a directory in which they are already unpacked. Tests never contact any other Docker daemon.
"""

import contextlib
import json
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from kubus.cluster.machine.disks import mount_points
from kubus.harness.network import Namespace
from tests.support import programs
from tests.support.cluster import RESTARTING_CONFIG, Cluster
from tests.support.polling import eventually
from tests.support.process_guard import guard
from tests.support.real_tier import installing, need_program, need_real

PACKAGES = ("docker.io", "tini")
UNPACKED_DIR = Path("/var/tmp/kubus-tests-docker")
LIMIT_S = 120.0
CONTAINERD_CONFIG = """version = 2
root = "{directory}/containerd/root"
state = "{directory}/containerd/state"
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]
[grpc]
address = "{directory}/containerd.sock"
"""


@guard.starts_processes
def docker_search_path() -> str:
    """Return the directories of `dockerd` and `docker`, and unpack them if needed. Skip the test without root."""
    need_real()
    need_program("iptables")
    if current := programs.current_directory():
        return str(current / "bin")
    need_program("dmsetup")  # its package depends on libdevmapper, which dockerd is linked with
    root = Path(os.environ.get("KUBUS_TEST_DOCKER") or UNPACKED_DIR)
    with installing():
        if not root.exists():
            with tempfile.TemporaryDirectory(dir=root.parent) as downloads:
                subprocess.run(["apt-get", "-qq", "download", *PACKAGES], cwd=downloads, check=True)
                for package in Path(downloads).glob("*.deb"):
                    subprocess.run(["dpkg", "-x", package, "unpacked"], cwd=downloads, check=True)
                Path(downloads, "unpacked").rename(root)
    return f"{root}/usr/sbin{os.pathsep}{root}/usr/bin"


class DockerDaemon:
    """A dockerd in a network namespace. Use `running_docker` to create one."""

    def __init__(self, namespace: Namespace, *, has_bridge: bool):
        self.namespace, self._has_bridge, self._search_path = namespace, has_bridge, docker_search_path()
        self.directory = Path(tempfile.mkdtemp(prefix="dockerd-", dir="/var/tmp"))
        self.socket = self.directory / "docker.sock"
        self.extra_settings: dict[str, object] = {}  # of daemon.json
        self._processes: list[subprocess.Popen[bytes]] = []

    def environment(self, base: dict[str, str] | None = None) -> dict[str, str]:
        """Return `base`, or this process's environment, with the variables that select this daemon and its client."""
        variables = {name: value for name, value in (base or os.environ).items() if not name.startswith("DOCKER_")}
        return variables | {
            "DOCKER_HOST": f"unix://{self.socket}",
            "DOCKER_CONFIG": str(self.directory / "client"),
            "PATH": self._search_path + os.pathsep + variables["PATH"],
        }

    def run(self, *words: str, stdin: str = "", check: bool = True) -> str:
        """Run `docker WORDS` and return its output."""
        command, environment = ["docker", *words], self.environment()
        done = subprocess.run(command, input=stdin, env=environment, capture_output=True, text=True, timeout=LIMIT_S)
        assert not (check and done.returncode), f"docker {' '.join(words)}:\n{done.stdout}{done.stderr}"
        return done.stdout

    def start(self) -> None:
        """Start the daemon and wait until it responds. Without its own containerd, dockerd would use the system's."""
        directory = self.directory
        settings = {
            "hosts": [f"unix://{self.socket}"],
            "data-root": f"{directory}/data",
            "exec-root": f"{directory}/exec",
            "pidfile": f"{directory}/docker.pid",
            "containerd": f"{directory}/containerd.sock",
            "cgroup-parent": f"/{directory.name}",
            "exec-opts": ["native.cgroupdriver=cgroupfs"],
            "shutdown-timeout": 1,
        }
        if b"version 20." in subprocess.check_output(["dockerd", "--version"], env=self.environment()):
            settings["deprecated-key-path"] = f"{directory}/key.json"  # the default is in /etc/docker
        else:  # Both image stores are tested: containerd's is the default since Docker 29, but lacks image volumes.
            settings["features"] = {"containerd-snapshotter": bool(programs.current_directory())}
        if not self._has_bridge:
            settings |= {"bridge": "none", "iptables": False, "ip6tables": False}
        (directory / "daemon.json").write_text(json.dumps(settings | self.extra_settings))
        (directory / "containerd.toml").write_text(CONTAINERD_CONFIG.format(directory=directory))
        self._start_missing_processes()

    def _start_missing_processes(self) -> None:
        directory = self.directory
        if not self._processes:
            (directory / "containerd.sock").unlink(missing_ok=True)  # left by a crash
            self._spawn("containerd", "--config", f"{directory}/containerd.toml")
            eventually((directory / "containerd.sock").is_socket, "containerd listens", LIMIT_S)
        self._spawn("dockerd", "--config-file", f"{directory}/daemon.json")
        eventually(self._responds, "dockerd responds", LIMIT_S)

    def _spawn(self, *command: str) -> None:
        with (self.directory / "log").open("ab") as log:
            words, environment = self.inside(list(command)), self.environment()
            self._processes.append(subprocess.Popen(words, env=environment, stdout=log, stderr=log))

    def inside(self, command: list[str]) -> list[str]:
        return self.namespace.inside(command)

    def _responds(self) -> bool:
        if any(process.poll() is not None for process in self._processes):
            raise RuntimeError(f"the Docker daemon exited:\n{(self.directory / 'log').read_text()[-3000:]}")
        return self.socket.is_socket() and bool(self.run("version", "--format", "{{.Server.Version}}"))

    def pids(self) -> list[int]:
        """Return the PIDs of containerd and dockerd."""
        return [process.pid for process in self._processes]

    def crash(self, *, with_containerd: bool) -> None:
        """Kill dockerd and start it again. It would never learn of a shim that died with only its containerd."""
        for _ in range(2 if with_containerd else 1):
            process = self._processes.pop()
            process.kill()
            process.wait()
        self._start_missing_processes()

    def stop(self) -> None:
        """Stop the daemon, which stops its containers. `start` starts it again with the same data."""
        while self._processes:
            process = self._processes.pop()
            process.terminate()
            process.wait(LIMIT_S)

    def remove(self) -> None:
        """Remove the containers, stop the daemon, and delete its mounts, cgroups and files."""
        try:
            if self._processes and (containers := self.run("ps", "--all", "--quiet", check=False).split()):
                self.run("rm", "--force", *containers, check=False)
        finally:
            self.stop()
        for point in reversed([point for point in mount_points() if Path(point).is_relative_to(self.directory)]):
            subprocess.run(["umount", "--lazy", point], check=True)
        cgroups = Path("/sys/fs/cgroup")
        for hierarchy in (cgroups, *cgroups.iterdir()):
            for cgroup, _, _ in os.walk(hierarchy / self.directory.name, topdown=False):
                os.rmdir(cgroup)
        shutil.rmtree(self.directory)


@contextlib.contextmanager
def running_docker(namespace: Namespace, *, has_bridge: bool = True) -> Iterator[DockerDaemon]:
    """Run a private Docker daemon. With `has_bridge`, it creates docker0 and iptables rules in the namespace."""
    daemon = DockerDaemon(namespace, has_bridge=has_bridge)
    try:
        if has_bridge:
            # dockerd sets the FORWARD policy to DROP only if it enables forwarding itself, and a new network namespace
            # inherits that setting from the host.
            subprocess.run(namespace.inside(["sysctl", "-qw", "net.ipv4.ip_forward=0"]), check=True)
        daemon.start()
        yield daemon
    finally:
        daemon.remove()


class DockerCluster(Cluster):
    """A cluster whose worker runs on a private Docker daemon in the cluster's network namespace."""

    docker: DockerDaemon

    def __init__(self, config: str = RESTARTING_CONFIG, *, wheel: bool = False):
        super().__init__(real=True, config=config.replace("runtime: containerd", "runtime: docker"), wheel=wheel)

    def environment(self) -> dict[str, str]:
        return self.docker.environment(super().environment())


@contextlib.contextmanager
def docker_cluster(
    config: str = RESTARTING_CONFIG, *, wheel: bool = False, has_bridge: bool = False
) -> Iterator[DockerCluster]:
    """Provide a cluster that has not been started, with its running daemon. Purge the cluster at the end."""
    docker_search_path()
    cluster = DockerCluster(config, wheel=wheel)
    assert cluster.network is not None
    try:
        with running_docker(cluster.network, has_bridge=has_bridge) as cluster.docker:
            try:
                yield cluster
            finally:
                cluster.purge()
    finally:
        cluster.forget()
