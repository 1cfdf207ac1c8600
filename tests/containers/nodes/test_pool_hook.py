"""The hook of docs/guides/nodes.md, with a provider whose machines are network namespaces. The tests run in order."""

import json
import os
import shutil
import socketserver
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from kubus.bus import keys
from kubus.cluster.up.control_plane_user import DEFAULT_USER_ID
from tests.containers.e2e import node_pools
from tests.containers.e2e.node_pools import WAIT_S, fetch, members, ready_pods, until_settled
from tests.containers.faults.machines import Machine, Machines
from tests.support import installed
from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]

POOLS, HOOK = examples("nodes.md", "Nodes on other machines")
TIMEOUTS = """
controllers: {node_monitor_period_s: 1, node_monitor_grace_period_s: 10, pod_eviction_toleration_s: 1}
"""
SPARE = ("a", "b", "c", "d", "e")
CLIENT = """#!{python}
import json, socket, sys
with socket.socket(socket.AF_UNIX) as connection:
    connection.connect({path!r})
    bundle = sys.stdin.read() if sys.argv[1] == "boot" else ""
    connection.sendall(json.dumps([*sys.argv[1:], bundle]).encode() + b"\\n")
    print(json.loads(connection.makefile().read()))
"""


class Cloud:
    """Serves the command `cloud`, and offers the methods of `Cluster` that the pool helpers use."""

    def __init__(self, machines: Machines) -> None:
        self.machines = machines
        self.running: dict[str, Machine] = {}
        self._free = [machines[name] for name in SPARE]

    def create(self, node: str, _: str) -> str:
        self.delete(node, "")
        self.running[node] = self._free.pop(0)
        return self.running[node].address

    def boot(self, node: str, bundle: str) -> str:
        path = self.machines.home / f"{node}.bundle"
        path.write_text(bundle)
        return self.running[node].kubus("up", "--bundle", str(path), "--detach", limit_s=WAIT_S)

    def delete(self, node: str, _: str) -> str:
        if (machine := self.running.get(node)) is not None:
            machine.kubus("down", "--purge", "--yes", limit_s=WAIT_S)
            del self.running[node]
        return ""

    def run(self, *words: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        m1 = self.machines["m1"]
        own = {"KUBUS_DATA_DIR": str(m1.data_dir), "KUBECONFIG": str(m1.data_dir / "kubeconfig")}
        done = subprocess.run(
            m1.inside(list(words)),
            input=stdin,
            env=os.environ | own,
            capture_output=True,
            text=True,
            timeout=2 * WAIT_S,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done

    def kubectl(self, *words: str, stdin: str = "") -> str:
        return self.run("kubectl", *words, stdin=stdin).stdout

    def get(self, *words: str) -> Any:
        return json.loads(self.kubectl("get", *words, "-o", "json"))

    def apply(self, manifest: str) -> None:
        self.kubectl("apply", "-f", "-", stdin=manifest)


def serve(cloud: Cloud, path: Path) -> socketserver.BaseServer:
    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            verb, node, bundle = json.loads(self.rfile.readline())
            action = {"create": cloud.create, "boot": cloud.boot, "delete": cloud.delete}[verb]
            self.wfile.write(json.dumps(action(node, bundle)).encode())

    server = socketserver.ThreadingUnixStreamServer(str(path), Handler)
    path.chmod(0o600)
    os.chown(path, DEFAULT_USER_ID, DEFAULT_USER_ID)
    threading.Thread(target=server.serve_forever).start()
    return server


def install_hook(folder: Path, data_dir: Path) -> str:
    """Write the page's hook and the command `cloud`, and return the cluster's config."""
    path = f"PATH={folder}:{installed.bin_directory()}:$PATH"
    (folder / "machines.sh").write_text(HOOK.replace("/var/lib/kubus", f"{data_dir} {path}"))
    python = installed.bin_directory() / "python"  # the control plane may not see another environment
    (folder / "cloud").write_text(CLIENT.format(python=python, path=str(folder / "socket")))
    for each in (folder, folder / "machines.sh", folder / "cloud"):
        each.chmod(0o755)
    config = yaml.safe_load(TIMEOUTS + POOLS.replace("/etc/kubus", str(folder)).replace("10.0.0.", "10.77.0."))
    config["pools"]["cloud"] |= {"count": 3, "replace_after_s": 4}
    config["pools"]["cloud"]["node"] |= {"kubelet": {"lease_renew_s": 1, "max_pods": 42}}
    (folder / "password").write_text("secret")
    config["registries"] = {"registry.invalid": {"username": "user", "password_file": str(folder / "password")}}
    return yaml.safe_dump(config)


@pytest.fixture(scope="module")
def cloud() -> Iterator[Any]:
    need_real()
    machines, folder = Machines("", ("m1", *SPARE)), Path(tempfile.mkdtemp(prefix="kubus-hook-"))
    provider, m1 = Cloud(machines), machines["m1"]
    m1.config.write_text(install_hook(folder, m1.data_dir))
    server = serve(provider, folder / "socket")
    try:
        m1.kubus("up", "--config", str(m1.config), "--only", "m1", "--detach", limit_s=2 * WAIT_S)
        yield provider
    finally:
        m1.down()
        server.shutdown()
        server.server_close()
        for machine in machines.machines.values():
            if machine.data_dir.exists():
                machine.kubus("down", "--purge", "--yes", limit_s=WAIT_S)
        machines.forget()
        shutil.rmtree(folder)


def test_the_hook_creates_machines_whose_pods_reach_each_other(cloud):
    assert members(cloud).keys() == cloud.running.keys() and len(cloud.running) == 3
    nodes = until_settled(cloud, 3)
    assert {node["status"]["capacity"]["pods"] for node in cloud.get("nodes")["items"]} == {"42"}
    serving = '[sh, -c, "mkdir /www; hostname >/www/index.html; exec httpd -f -p 8080 -h /www"]'
    web = node_pools.WEB.replace('[httpd, -f, -p, "8080", -h, /www]', serving)
    cloud.apply(web.replace(node_pools.IMAGE, "kubus.local/toolbox"))
    pods = eventually(lambda: (found := ready_pods(cloud, "web")).keys() == nodes and found, "web runs", WAIT_S)
    answers = set()
    client = min(pods.values())
    eventually(lambda: answers.add(fetch(cloud, client, "http://web")) or len(answers) == 3, "all answer", WAIT_S)
    assert answers == set(pods.values())


def test_bundles_from_the_hook_contain_the_registry_credentials(cloud):
    for node in until_settled(cloud, 3):
        bundle = json.loads((cloud.machines.home / f"{node}.bundle").read_text())
        assert list(bundle["registry_files"].values()) == ["secret"]


def test_a_lost_machine_is_replaced_and_its_keys_are_revoked(cloud):
    lost = min(until_settled(cloud, 3))
    machine = cloud.running[lost]
    cloud.machines.cut(machine.name)
    nodes = until_settled(cloud, 3, without=lost)
    assert cloud.running.keys() == nodes and not machine.data_dir.exists()
    eventually(lambda: ready_pods(cloud, "web").keys() == nodes, "web runs on the new machine", WAIT_S)
    assert keys.node_public_keys(cloud.machines["m1"].data_dir / "pki" / "bus", lost) == {}


def test_a_machine_with_volumes_is_removed_only_with_consent(cloud):
    holder = min(until_settled(cloud, 3))
    node_pools.start_on(cloud, holder, node_pools.writer("Deployment", "data"), "data")
    volume = cloud.get("persistentvolumeclaim", "data")["spec"]["volumeName"]
    log = cloud.running[holder].data_dir / "volumes" / volume / "log"

    cloud.kubectl("delete", "node", holder, "--wait=false")
    events = ("events", "--field-selector=reason=VolumesOnMachine")
    (event, *_) = eventually(lambda: cloud.get(*events)["items"], "an Event names the volume", WAIT_S)
    assert f"{volume} (claim default/data, 1Mi)" in event["message"]
    eventually(lambda: sum(members(cloud).values()) == 3, "another node has come", WAIT_S)
    assert log.exists() and holder in ready_pods(cloud, "data")

    stderr = cloud.run(*installed.command("node", "remove", holder)).stderr
    assert volume in stderr and "deletes their data" in stderr
    assert holder not in members(cloud) and not log.exists()
