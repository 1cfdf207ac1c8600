"""The provider `docker` in a company's network, with images built on the host, and with Podman in Docker's place."""

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.actors.kubelet.containerd.images import private_registry
from tests.containers.e2e import provider_fixtures
from tests.support import installed
from tests.support.docker_daemon import docker_search_path
from tests.support.docker_desktop import Laptop
from tests.support.pages import examples
from tests.support.polling import eventually

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(1800)]

desktop, laptop, program = provider_fixtures.desktop, provider_fixtures.laptop, private_registry.program

INTERNET = "198.51.100.7"  # no route leads there
BEHIND_PROXY = "export https_proxy=http://192.0.2.1:3128 SSL_CERT_FILE=$PWD/company-ca.pem"
# Ends TLS with the company's certificate, and passes the request to the same port on its loopback interface.
INTERCEPTING_PROXY = """
import asyncio, ssl

async def copy(reader, writer):
    while data := await reader.read(65536):
        writer.write(data)
    writer.close()

async def serve(reader, writer):
    port = (await reader.readuntil(b"\\r\\n\\r\\n")).split()[1].rpartition(b":")[2]
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("tls.crt", "tls.key")
    writer.write(b"HTTP/1.1 200 OK\\r\\n\\r\\n")
    await writer.start_tls(context)
    responses, requests = await asyncio.open_connection("127.0.0.1", int(port))
    await asyncio.gather(copy(reader, requests), copy(responses, writer))

async def main():
    await (await asyncio.start_server(serve, "192.0.2.1", 3128)).serve_forever()

asyncio.run(main())
"""
# The build from this base image must download one package.
BASE_WITH_REMOTE_INDEX = f"""
RUN pip uninstall --yes sortedcontainers && sed -i 's,/mirror,https://{INTERNET}:8000/,' /etc/pip.conf
"""
SECRET_DOCKERFILE = """FROM kubus.local/toolbox
COPY . /app
RUN --mount=type=secret,id=word cp /run/secrets/word /app/
"""
LATE_WORKERS_SCRIPT = """
import os, kubus

with kubus.connect() as cluster:
    assert cluster.status()["kubelet@w2"].health == "unreachable"
    hints = cluster.tap("supervisor.lifecycle", timeout_s=300)
    for node, command in (("w2", "kubus up --detach"), ("w3", "kubus node add w3")):
        assert os.system(command) == 0
        assert next(hint for hint in hints if hint.sender == f"supervisor@{node}").gap
        cluster.kill(f"dns@{node}")
        next(hint for hint in hints if hint.sender == f"supervisor@{node}" and "exited" in str(hint.body))
"""
PODMAN_SCRIPT = """
for directory in /run /var/lib /dev/shm; do mount -t tmpfs tmpfs $directory; done
podman system service --time 0 unix:///run/podman.sock &
until [ -S /run/podman.sock ]; do kill -0 $!; sleep 0.1; done
export DOCKER_HOST=unix:///run/podman.sock
for path in "$PATH" "$PWD/alias:$PATH"; do
  for command in 'up --provider docker' 'kind create cluster' doctor; do
    PATH=$path kubus $command || echo "status $?"
  done
done
echo "objects:" $(podman ps --all --quiet; podman volume ls --quiet; podman images --quiet; podman network ls --quiet)
"""


@contextlib.contextmanager
def running(command: list[str], directory: Path) -> Iterator[None]:
    with subprocess.Popen(command, cwd=directory) as process:
        try:
            yield
        finally:
            process.terminate()


@pytest.fixture
def company_network(laptop: Laptop, program: str, tmp_path: Path) -> Iterator[None]:
    namespace = laptop.docker.namespace
    private_registry.create_credentials(tmp_path, INTERNET)
    private_registry.push_images(program, tmp_path, ["first", "second"])
    shutil.copy(tmp_path / "tls.crt", laptop.home / "company-ca.pem")
    laptop.docker.extra_settings["mtu"] = 1380
    laptop.restart_docker()
    with (
        running(namespace.inside([sys.executable, "-c", INTERCEPTING_PROXY]), tmp_path),
        running(namespace.inside([sys.executable, "-m", "http.server", "-b", "127.0.0.1"]), laptop.home / "index"),
        private_registry.serve_images(namespace, program, tmp_path, "127.0.0.1:5000"),
    ):
        yield


def test_the_build_and_the_nodes_use_the_proxy_the_ca_and_the_mtu(laptop: Laptop, company_network: None):
    def pulls(name: str) -> None:
        laptop.type(f"kubectl run {name} --restart Never --image {INTERNET}:5000/{name}:1")
        laptop.type(f"kubectl wait --for jsonpath=.status.phase=Succeeded pod/{name} --timeout 1m || ! kubectl events")

    laptop.write("base", f"FROM {laptop.type('kubus node image').split()[-1]}{BASE_WITH_REMOTE_INDEX}")
    laptop.type("docker build --tag company-base - <base")
    output = laptop.type(
        f"{BEHIND_PROXY}; docker rmi $(KUBUS_NODE_BASE_IMAGE=company-base kubus node image) company-base"
    )
    assert f"Downloading https://{INTERNET}:8000/sortedcontainers" in output

    laptop.write("config.json", '{"proxies": {"default": {"httpsProxy": "http://192.0.2.1:9"}}}')  # it is down
    laptop.type("DOCKER_CONFIG=$PWD kubus up --detach; kubus kubeconfig -o kubeconfig")
    assert laptop.type("kubus shell printenv https_proxy") == "http://192.0.2.1:9\n"
    laptop.type("kubus shell curl -fsk https://10.96.0.1/healthz")
    laptop.type(
        """kubectl run a --image kubus.local/toolbox --overrides '{"spec":{"dnsPolicy":"Default"}}' sleep 999"""
    )
    laptop.type("kubectl wait --for condition=Ready pod/a --timeout 2m")
    assert laptop.type("kubectl exec a -- cat /sys/class/net/eth0/mtu") == "1380\n"
    name = laptop.type("docker ps --format {{.Names}}").split()[0]  # only Docker's name server knows it
    assert "Name:" in laptop.type(f"kubectl exec a -- nslookup -type=a {name}.")

    (example,) = examples("docker.md", "Proxies and private CAs")
    assert "w1: restarting" in laptop.type(example.replace("proxy.example.com", "192.0.2.1"))
    assert "restarting" not in laptop.type(f"{BEHIND_PROXY}; kubus up --detach")
    assert laptop.type("kubectl get pod a -o jsonpath={..restartCount}") == "0"
    pulls("first")
    laptop.type("kubus shell --node w1 curl -fsk https://10.96.0.1/healthz")
    laptop.restart_docker()
    eventually(lambda: laptop.type("kubectl exec a -- echo up"), "the daemon has started the cluster", 120)
    pulls("second")


def test_a_build_pulls_with_the_hosts_credential_helper(laptop: Laptop, program: str, tmp_path: Path):
    address, files = "192.0.2.1:5443", {"ca_file": "tls.crt", "cert_file": "tls.crt", "key_file": "tls.key"}
    private_registry.create_credentials(tmp_path, "192.0.2.1")
    private_registry.push_images(program, tmp_path, ["base"])
    for name in ("tls.crt", "tls.key"):
        laptop.write(name, (tmp_path / name).read_text())
    laptop.write("cluster.yaml", json.dumps({"registries": {address: files}}))
    login = json.dumps({"Username": private_registry.USER, "Secret": private_registry.PASSWORD})
    laptop.write("docker-credential-test", f"#!/bin/sh\necho '{login}'\n")
    laptop.write("config.json", '{"credsStore": "test"}')
    laptop.type(f"chmod +x docker-credential-test; mkdir app; echo FROM {address}/base:1 >app/Dockerfile")
    with private_registry.serve_images(laptop.docker.namespace, program, tmp_path, address, is_private=True):
        laptop.type("kubus up --detach --config cluster.yaml")
        assert "can't be pulled" in laptop.type("kubus image build -t app:1 app", status=1)
        assert "app:1  sha256:" in laptop.type("DOCKER_CONFIG=$PWD PATH=$PATH:$PWD kubus image build -t app:1 app")


def test_built_images_reach_added_workers_and_restart_their_workloads(laptop: Laptop):
    def build(edition: str, arguments: str) -> str:
        return laptop.type(
            f"echo {edition} >app/edition; WORD=hush kubus image build --secret id=word,env=WORD {arguments}"
        )

    def serves(edition: str) -> None:
        read = "kubectl exec deployment/app -- sh -c 'ls -A /app; cat /app/*'"
        eventually(lambda: laptop.type(read).split() == ["edition", "word", edition, "hush"], edition, 60)

    laptop.type("mkdir -p app/unreadable; chmod 0 app/unreadable; printf '*\\n!edition\\n' >app/.dockerignore")
    laptop.write("app/Dockerfile", SECRET_DOCKERFILE)
    laptop.type("kubus up --detach; kubus kubeconfig -o kubeconfig")
    assert build("one", "app app:1").split()[-1] == laptop.type("WORD=hush kubus image build app app:2").split()[-1]
    laptop.type("kubectl cordon w1; kubectl create deployment app --image app:1 -- httpd -f; kubus node add w2")
    serves("one")
    assert "Pulling" not in laptop.type("kubectl events")
    laptop.type("kubus image remove --force app:2")
    assert re.findall(r"(w\d) .*/(app:\d)", laptop.type("kubus image list")) == [("w1", "app:1"), ("w2", "app:1")]

    assert "this build yet: Deployment default/app" in build("two", "$PWD/app app:1")
    assert "Restarted Deployment default/app" in build("two", "app app:1 --restart --file app/Dockerfile")
    build("unused", "app app:3")
    pruned = laptop.type("kubus image prune app --keep 0")
    assert re.findall(r"(w\d)  removed .*/(app:\d)", pruned) == [("w1", "app:3"), ("w2", "app:3")]
    serves("two")
    laptop.type("kubectl scale deployment app --replicas 0; kubectl delete pods --all --now")
    laptop.type("kubus node remove w2")
    build("three", "app app:1")
    laptop.type("kubectl scale deployment app --replicas 1; kubus node add w2")  # its volume has the earlier build
    serves("three")


def test_the_installation_page_works_for_an_ordinary_user_and_offline(laptop: Laptop):
    (start,) = examples("installation.md", "As an ordinary user, or on macOS")
    output = laptop.type(f"cd repository\n{start}")
    assert "the daemon can run the nodes" in output and "w1 is ready in the container" in output

    collect, install = examples("installation.md", "Offline")
    laptop.type(f"cd repository; . ~/.venvs/kubus/bin/activate; {collect}")
    laptop.type(f"cd repository; unset PIP_FIND_LINKS; python -m venv ~/offline; . ~/offline/bin/activate; {install}")
    assert " Ready" in laptop.type("offline/bin/kubus kubeconfig -o kubeconfig; offline/bin/kubectl get nodes")


def test_podman_is_refused_before_anything_is_created(tmp_path: Path):
    """Debian's Podman is unpacked, and reached both through its socket and under the name `docker`."""
    search_path = f"{tmp_path}/bin:{docker_search_path()}:{installed.search_path()}"
    simulation = ["apt-get", "install", "--simulate", "--reinstall", "--no-install-recommends", "podman", "conmon"]
    packages = re.findall(r"^Inst (\S+)", subprocess.check_output(simulation, text=True), re.M)
    subprocess.run(["apt-get", "-qq", "download", *packages], cwd=tmp_path, check=True)
    for package in tmp_path.glob("*.deb"):
        subprocess.run(["dpkg", "-x", package, tmp_path], check=True)
    options = f"--conmon {tmp_path}/usr/bin/conmon --network-config-dir /run/networks --storage-driver vfs"
    options += " --cgroup-manager cgroupfs --events-backend none"
    libraries = os.pathsep.join(map(str, tmp_path.glob("**/lib/*-linux-gnu")))
    for script in (tmp_path / "bin/podman", tmp_path / "alias/docker"):
        script.parent.mkdir(exist_ok=True)
        script.write_text(f'#!/bin/sh\nLD_LIBRARY_PATH={libraries} exec {tmp_path}/usr/bin/podman {options} "$@"\n')
        script.chmod(0o755)
    variables = {
        "PATH": search_path,
        "HOME": tmp_path,
        "KUBUS_PROVIDER": "docker",
        "KUBUS_DATA_HOME": tmp_path / "data",
    }
    command = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc", "sh", "-ec", f"exec 2>&1{PODMAN_SCRIPT}"]
    output = subprocess.run(command, env=variables, cwd=tmp_path, stdout=subprocess.PIPE, text=True, timeout=120).stdout
    assert output.count("leads to Podman") == output.count("status 1\n") == 6, output
    assert output.endswith("objects: podman\n") and not list(tmp_path.glob("data/*")), output


def test_up_and_doctor_warn_about_a_vpn_that_connects_later(laptop: Laptop):
    def ip(line: str) -> None:
        subprocess.run(laptop.namespace.inside(["ip", *line.split()]), check=True)

    assert "overlaps" not in laptop.type("kubus up --detach")
    ip("link add vpn0 up type bridge")
    try:
        ip("route add 172.16.0.0/12 dev vpn0 table 52")
        assert "overlaps 172.16.0.0/12 on vpn0" in laptop.type("PYTHONPATH= kubus up --detach")  # as on Linux
        ip("address add 172.16.0.9/12 dev vpn0")
        assert "overlaps 172.16.0.0/12 on vpn0" in laptop.type("kubus doctor")
    finally:
        ip("link delete vpn0")


def test_a_stopped_worker_misses_no_image_and_clients_notice_it_and_its_return(laptop: Laptop):
    laptop.type("kubus up --detach --nodes 2; docker kill $(docker ps --quiet --filter label=dev.kubus.machine=w2)")
    for change in ("build site site:1", "import site/Dockerfile", "remove kubus.local/toolbox"):
        assert "w2 is not running; run `kubus up" in laptop.type(f"kubus image {change}", status=3)
    laptop.write("late.py", LATE_WORKERS_SCRIPT)
    assert "site:1" not in laptop.type("python late.py; kubus image list")
    assert "==" not in laptop.type("kubus image build site site:1")
    assert laptop.type("kubus image list").count("site:1") == 3
    laptop.type("docker pause $(docker ps --quiet --filter label=dev.kubus.machine=m1)")
    for line in ("kubus trace node/w1", "kubus trace --on || true; kubus trace node/w1"):
        assert "m1 is not running; run `kubus up" in laptop.type(line, status=1)
    laptop.type("kubus up --detach; kubus node list")
    laptop.type("docker pause $(docker ps --quiet); kubus down")
