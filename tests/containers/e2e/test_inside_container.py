"""Runs the installed wheel as root inside a Docker container, and in other confined environments.

The container's root file system is an overlay of an almost empty image. The machine's programs and the installation
are mounted into it, because tests have no registry.
"""

import functools
import os
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from kubus.harness import network
from tests.containers.e2e.ci_guide import dev_container, gitlab_commands
from tests.support import installed, programs, traces
from tests.support.cluster import Cluster
from tests.support.docker_daemon import DockerDaemon, running_docker
from tests.support.polling import eventually
from tests.support.processes import processes_of
from tests.support.real_tier import need_program, need_real
from tests.support.tour import check_ingress, deploy_application

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(400)]

# `--privileged` fails on a machine that lacks CAP_SYS_RESOURCE. These options and REMOUNT_SCRIPT give the same rights.
PRIVILEGED = (
    *("--cap-add=ALL", "--device-cgroup-rule=a *:* rwm"),
    *(f"--security-opt={kind}=unconfined" for kind in ("seccomp", "systempaths", "apparmor")),
)
REMOUNT_SCRIPT = "for each in $(awk '$2 ~ /^.sys/ {print $2}' /proc/mounts); do mount -o remount,bind,rw $each; done"
REAPER_SCRIPT = "sleep infinity & wait"  # as process 1, the shell also reaps orphaned processes
EXTERNAL_NAME = "registry.example.test"  # only Docker's name server at 127.0.0.11 knows it
DATA_DIR = "/var/lib/kubus"


class Container:
    """A running container with a shell that keeps exported variables."""

    def __init__(self, docker: DockerDaemon, *options: str):
        path = installed.search_path(wheel=True)
        places = {sys.prefix, sys.base_prefix, *(str(Path(each).parent) for each in path.split(":")[:2])}
        places |= {"/usr", "/etc/alternatives", str(Path(subprocess.getoutput(f"PATH={path} which kubectl")).resolve())}
        if docker.run("version", "--format", "{{.Server.Version}}").startswith("20."):
            options = (*options, "--cap-drop=SYS_RESOURCE")  # later releases limit ALL to the daemon's capabilities
        if current := programs.current_directory():
            places.add(str(current))
            options = (*options, f"--env=CNI_PATH={os.environ['CNI_PATH']}")
        mounts = [f"--volume={place}:{place}:ro" for place in sorted(places - {"/", "/tmp"})]
        options = (*options, *mounts, f"--env=PATH={path}", "--env=HOME=/root", "--workdir=/root")
        self._docker = docker
        self.id = docker.run("run", "--detach", *options, "empty", "bash", "-c", REAPER_SCRIPT).strip()

    def type(self, line: str) -> str:
        script = f"touch /tmp/variables; . /tmp/variables\n{line}\nstatus=$?; export -p >/tmp/variables; exit $status"
        return self._docker.run("exec", self.id, "bash", "-c", script)


@pytest.fixture(scope="module")
def docker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DockerDaemon]:
    need_program("haproxy")
    directory = tmp_path_factory.mktemp("image")
    namespace = network.plain(f"kubus-container-{os.getpid()}")
    try:
        with running_docker(namespace) as daemon:
            write_root_file_system(directory / "root.tar")
            daemon.run("import", str(directory / "root.tar"), "empty")
            daemon.run("network", "create", "job")
            yield daemon
    finally:
        namespace.remove()


def write_root_file_system(path: Path) -> None:
    with tarfile.open(path, "w") as archive:
        for name in ("/etc", "/run", "/tmp", "/var", "/var/lib", "/var/log", "/var/tmp", "/root"):
            archive.add(name, recursive=False)
        for name in ("/bin", "/sbin", "/lib", "/lib64", "/var/run", "/etc/passwd", "/etc/group", "/etc/protocols"):
            if os.path.lexists(name):
                archive.add(name, recursive=False)


def test_the_tour_runs_in_a_container_on_overlayfs_and_the_purge_leaves_nothing(docker: DockerDaemon):
    container = Container(docker, *PRIVILEGED, "--network=job", f"--network-alias={EXTERNAL_NAME}")
    container.type(REMOUNT_SCRIPT)
    assert container.type("stat --file-system --format=%T /var/lib") == "overlayfs\n"
    assert "127.0.0.11" in container.type("cat /etc/resolv.conf")
    resources = "cat /proc/mounts; ip -br link; nft list tables; find /sys/fs/cgroup -name 'kubus*'; ps -eo comm"
    before = container.type(resources)

    up, *checks, purge = gitlab_commands()
    assert dev_container()["postStartCommand"] == up and dev_container()["privileged"]
    assert "simulated" not in container.type(f"{up} --nodes 3")
    for line in checks:
        container.type(line)
    address = container.type(f"getent hosts {EXTERNAL_NAME}").split()[0]
    assert address in container.type(f"kubectl exec deployment/hello -- nslookup -type=a {EXTERNAL_NAME}.")
    container.type("kubectl delete deployment hello --wait=false")
    deploy_application(container)
    check_ingress(container)

    dockerfile = "FROM kubus.local/toolbox:latest\\nRUN echo built > /file\\n"
    container.type(f"mkdir app && printf '{dockerfile}' > app/Dockerfile && kubus image build app app:1")
    container.type("kubectl run app --image=app:1 --restart=Never -- cat /file")
    eventually(lambda: container.type("kubectl logs app") == "built\n", "the built image runs")

    container.type(purge)
    container.type(f"test ! -e {DATA_DIR}")

    def has_no_leftovers() -> bool:
        leftovers = set(container.type(resources).splitlines()) - set(before.splitlines())
        assert [line for line in leftovers if " /run/netns " not in line] == []  # `ip netns` mounts that for everyone
        return True

    eventually(has_no_leftovers, "the container is as it was before the cluster started")


@pytest.mark.parametrize(
    ("options", "reason"),
    [((), "need CAP_SYS_ADMIN and CAP_NET_ADMIN"), (PRIVILEGED, "write to /sys/fs/cgroup, which is read-only")],
    ids=["no capabilities", "read-only cgroups"],
)
def test_an_unprivileged_container_gets_simulated_nodes_only_on_request(docker: DockerDaemon, options, reason: str):
    container = Container(docker, *options)
    output = container.type("! kubus up --detach 2>&1")
    assert reason in output and "--privileged" in output and "--simulated-nodes" in output
    if not options:  # only a mount namespace could lead the control plane's user through a private directory
        container.type("chmod 700 /")
        assert "cannot read Python" in container.type("! kubus up --detach --simulated-nodes 2>&1")
        container.type("chmod 755 / /root")  # pyenv installs below /root
    container.type("kubus up --detach --simulated-nodes")
    assert "60643" in container.type("kubus status")
    container.type("kubus down --purge")


def test_a_cluster_that_is_started_through_ip_netns_exec_runs_containers():
    need_real()
    cluster = Cluster(real=True)
    kubus = ("ip", "netns", "exec", cluster.namespace, *cluster.command())
    run = functools.partial(subprocess.run, env=cluster.environment(), cwd="/", check=True, capture_output=True)
    try:
        run([*kubus, "up", "--detach", "--config", cluster.config])
        cluster.kubectl("run", "hello", "--image=kubus.local/toolbox:latest", "--", "httpd", "-f")
        cluster.kubectl("wait", "--for=condition=Ready", "pod/hello")
        assert processes_of(cluster.get("pod", "hello")["status"]["containerStatuses"][0]["containerID"].split("//")[1])
        run([*kubus, "down", "--purge", "--yes"])
        assert traces.of_cluster(cluster.data_dir, cluster.namespace) == []
    finally:
        cluster.purge()
        cluster.forget()
