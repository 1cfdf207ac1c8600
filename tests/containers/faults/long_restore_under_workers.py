"""The control plane is restored while workers with real Pods, client-go informers and a dashboard keep running.

The informers are those of `kubectl wait`. Each waits for a state that it can learn only from a new list.
"""

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests import releases
from tests.kubus.dashboard.browser import opened
from tests.support.hosts import Host, Hosts, booted
from tests.support.polling import eventually
from tests.support.real_tier import need_program, need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(1200)]

CONFIG = """
apiserver: {port: 6444}
balancer: {port: 6443}
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager, balancer], address: 10.77.0.1}
"""
WORKERS = ("w1", "w2")
PODS = {"kept": "w1", "unready": "w2", "deleted": "w1", "forgotten": "w2"}  # with the node of each
INFORMERS = {"changed": "configmap/phase --for=jsonpath={.data.value}=saved", "gone": "pod/forgotten --for=delete"}
CONVERGENCE_S = 60.0
SETUP_S = 180.0


def create_pod(host: Host, name: str) -> None:
    """The Pod `unready` needs the file /tmp/ready."""
    container = {
        "name": "main",
        "image": "kubus.local/toolbox:latest",
        "command": ["sh", "-c", f"while sleep 1; do :; done # pod {name}"],
    }
    if name == "unready":
        container["readinessProbe"] = {"exec": {"command": ["test", "-e", "/tmp/ready"]}, "periodSeconds": 2}
    spec = {"nodeName": PODS[name], "terminationGracePeriodSeconds": 0, "containers": [container]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    host.run("kubectl create -f -", stdin=json.dumps(pod))
    host.run(f"kubectl wait pod/{name} --for=jsonpath={{.status.phase}}=Running --timeout={SETUP_S}s")


def containers(host: Host) -> dict[str, tuple[str, int, bool]]:
    """Return the ID, the restarts and the readiness of each Pod's container, as the API reports them."""
    pods = json.loads(host.run("kubectl get pods -o json"))["items"]
    return {
        pod["metadata"]["name"]: (each.get("containerID"), each["restartCount"], each["ready"])
        for pod in pods
        for each in pod["status"].get("containerStatuses", ())
    }


def processes(hosts: Hosts) -> dict[str, int]:
    """Return the first process of each Pod that runs, independently of what the API reports."""
    lines = [line for name in WORKERS for line in hosts[name].run("ps -eo pid,args --sort=-pid").splitlines()]
    return {line.split()[-1]: int(line.split()[0]) for line in lines if "done # pod " in line}


def start_informers(host: Host) -> None:
    for name, words in INFORMERS.items():
        line = f"kubectl wait {words} --timeout=20m -v=6 2>{name}.log; echo $? >{name}.status"
        host.run(f"setsid --fork sh -c '{line}' >/dev/null 2>&1")
        log = host.directory / f"{name}.log"
        eventually(lambda log=log: "watch=true" in log.read_text(), f"the informer `{name}` watches", SETUP_S)


@contextmanager
def in_network_of(host: Host) -> Iterator[None]:
    with open("/proc/thread-self/ns/net") as own, open(f"/var/run/netns/{host.namespace}") as other:
        os.setns(other, os.CLONE_NEWNET)
        try:
            yield
        finally:
            os.setns(own, os.CLONE_NEWNET)


def start_dashboard(host: Host) -> str:
    host.run("setsid --fork kubus ui >ui.out 2>ui.log")
    return eventually((host.directory / "ui.out").read_text, "the dashboard has an address", SETUP_S).strip()


def shown_pods(page) -> dict[str, str]:
    titles = page.locator('.tile[title^="Pod default/"]').evaluate_all("tiles => tiles.map((tile) => tile.title)")
    return dict(title.removeprefix("Pod default/").split(": ", 1) for title in titles)


def test_all_agree_with_the_restored_cluster_and_no_saved_pod_restarts():
    need_real()
    need_program("chromium")
    with booted(("m1", *WORKERS), releases.current()) as hosts:
        m1, w1 = hosts["m1"], hosts["w1"]
        (m1.directory / "cluster.yaml").write_text(CONFIG)
        m1.run("kubus up --config cluster.yaml --detach && kubus kubeconfig -o admin.conf")
        for name in WORKERS:
            m1.run(f"kubus node add {name} --address {hosts[name].address} -o {name}.bundle")
        hosts.on_each(WORKERS, lambda host: host.run(f"kubus up --bundle {host.name}.bundle --detach"))
        for name in ("kept", "unready", "deleted"):
            create_pod(m1, name)
        m1.run("kubectl create configmap phase --from-literal=value=saved && kubus snapshot save m1.snapshot")

        m1.run("""kubectl patch configmap phase -p '{"data": {"value": "later"}}' && kubectl delete pod deleted""")
        m1.run("kubectl exec unready -- touch /tmp/ready")
        create_pod(m1, "forgotten")
        m1.run(f"kubectl wait pods --all --for=condition=Ready --timeout={SETUP_S}s")
        eventually(lambda: "deleted" not in processes(hosts), "the deleted Pod has stopped", SETUP_S)
        before, running = containers(m1), processes(hosts)
        assert running.keys() == {"kept", "unready", "forgotten"}
        start_informers(w1)

        with in_network_of(m1), opened(start_dashboard(m1)) as page:
            eventually(lambda: shown_pods(page) == dict.fromkeys(running, "Running"), "the Pods are shown", SETUP_S)
            assert not list(w1.directory.glob("*.status"))
            m1.run("kubus down && kubus snapshot restore m1.snapshot && kubus up --detach")

            def agree() -> bool:
                saved = {"kept", "unready", "deleted"}
                assert {name: ready for name, (*_, ready) in containers(m1).items()} == dict.fromkeys(saved, True)
                assert processes(hosts).keys() == saved
                assert [(w1.directory / f"{name}.status").read_text() for name in INFORMERS] == ["0\n", "0\n"]
                assert shown_pods(page) == dict.fromkeys(saved, "Running")
                return True

            eventually(agree, "the workers, the informers and the dashboard agree with the cluster", CONVERGENCE_S)
        after, still_running = containers(m1), processes(hosts)
        for name in ("kept", "unready"):
            assert (after[name], still_running[name]) == (before[name], running[name])
        for host in hosts.values():
            host.run("kubus status")
