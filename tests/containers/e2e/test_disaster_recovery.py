"""docs/guides/backup.md on four machines: two of three control-plane machines are lost, and both return."""

import json
import re
import subprocess

import pytest

from tests import releases
from tests.containers.e2e.machines_guide import BEGIN, CONFIG, GROW, JOIN
from tests.support.hosts import Host, Hosts, booted
from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.timeout(900)]

(STATUS,) = examples("backup.md", "Check the datastore")
(RESET,) = examples("backup.md", "Reset the cluster")
(REGROW,) = examples("backup.md", "Grow to three members again")
LOST = ("m1", "m3")
LIMIT_S = 90.0


def run_pod(host: Host, name: str) -> str:
    """Run a Pod, and return the ID of its container."""
    overrides = '--overrides=\'{"spec": {"terminationGracePeriodSeconds": 0}}\''
    host.run(f"kubectl run {name} --image=kubus.local/toolbox:latest {overrides} -- sh -c 'exec sleep {len(name)}000'")
    host.run(f"kubectl wait --for=condition=Ready pod/{name} --timeout={LIMIT_S}s")
    return container_of(host, name)


def container_of(host: Host, pod: str) -> str:
    return host.run(f"kubectl get pod {pod} -o jsonpath='{{.status.containerStatuses[0].containerID}}'")


def is_running(host: Host, pod: str) -> bool:
    """Look for the Pod's process on the machine, independently of what the API reports."""
    return f"sleep {len(pod)}000" in host.run("ps -eo args").splitlines()


def set_link(host: Host, state: str) -> None:
    subprocess.run(["ip", "-n", host.namespace, "link", "set", "eth0", state], check=True)


def lose_quorum(hosts: Hosts) -> str:
    """Lose m1 and m3 after writes that m2 missed. Return a resourceVersion that m2 never had."""
    m1, m2 = hosts["m1"], hosts["m2"]
    assert f"Stop it with `kubus down --data-dir {m2.data_dir}` first" in m2.run("kubus member reset", status=4)
    m2.run("kubus down")
    assert "form a quorum, so no reset is needed" in m2.run("kubus member reset", status=1)
    assert "state@m2: unreachable" in m1.run("kubus status", status=1)
    run_pod(m1, "forgotten")
    version = m1.run("kubectl get pod forgotten -o jsonpath={.metadata.resourceVersion}")
    hosts.on_each(LOST, Host.power_off)
    m2.run("setsid --fork kubus up --detach >/dev/null 2>&1")
    return version


def check_loss_is_reported(m2: Host) -> None:
    command = STATUS.removeprefix("m2$ ")
    row = re.compile(r"state@m2 +\d+ +no-quorum")
    report = eventually(lambda: row.search(m2.run(command, status=1)), "m2 has started", LIMIT_S).string
    expected = "datastore: NO QUORUM\n  state@m1: unreachable\n  state@m2: no-leader\n  state@m3: unreachable\n"
    assert expected in report
    assert json.loads(m2.run(f"{command} -o json", status=1))["datastore"]["health"] == "no-quorum"


def check_old_group_is_fenced(hosts: Hosts) -> None:
    """The lost machines return while the survivor is unreachable, so they form a quorum of the old group."""
    m1, m2, w1 = hosts["m1"], hosts["m2"], hosts["w1"]
    eventually(lambda: not (m2.disk / "kubus" / "reset.json").exists(), "the worker has the new keys")
    set_link(m2, "down")
    for name in LOST:
        hosts[name].boot()
    hosts.on_each(LOST, lambda host: host.run("kubus up --detach"))
    m1.run("kubectl delete pod kept --force && kubectl create configmap outdated")
    assert "outdated" not in w1.run("kubectl get configmaps --request-timeout=1s", status=1)
    for name in LOST:
        assert "@w1" not in hosts[name].run(f"kubus call apiserver@{name} control.traffic")
    set_link(m2, "up")
    for name in LOST:
        advice = f"`kubus bundle create {name} --replace -o {name}.bundle` on m2"
        eventually(lambda: advice in hosts[name].run("kubus status", status=3), f"{name} stops", LIMIT_S)  # noqa: B023
    assert "the cluster was reset without state@m1" in m1.run("kubus up --detach", status=5)


def test_the_cluster_is_reset_to_the_survivor_and_grows_again():
    need_real()
    with booted(("m1", "m2", "m3", "w1"), releases.current()) as hosts:
        m1, m2, w1 = hosts["m1"], hosts["m2"], hosts["w1"]
        (m1.directory / "cluster.yaml").write_text(CONFIG)
        for example in (BEGIN, GROW, JOIN.partition("m1$ kubus node add w2")[0]):
            hosts.type(example)
        m1.run("kubus kubeconfig -o admin.conf && kubectl create secret generic password --from-literal=key=value")
        container = run_pod(m1, "kept")

        lost_version = lose_quorum(hosts)
        check_loss_is_reported(m2)
        assert is_running(w1, "forgotten")
        assert re.findall(r"state@\w+", hosts.type(RESET)[-1]) == ["state@m2"]

        watch = f"kubectl get --raw '/api/v1/pods?watch=1&timeoutSeconds=1&resourceVersion={lost_version}'"
        assert json.loads(m2.run(watch))["object"]["code"] == 410
        eventually(lambda: not is_running(w1, "forgotten"), "the kubelet stops the Pod that m2 never knew", LIMIT_S)
        run_pod(m2, "new")

        check_old_group_is_fenced(hosts)
        hosts["m3"].replace()
        outputs = hosts.type(REGROW)
        assert "The outdated data of state@m1 was moved to" in outputs[1]
        assert "3 of 3 members healthy" in outputs[-1]

        m2.power_off()
        eventually(lambda: m1.run("kubectl create configmap written-without-m2"), "m1 and m3 have a quorum", LIMIT_S)
        assert "outdated" not in m1.run("kubectl get configmaps")
        assert m1.run("kubectl get secret password -o jsonpath={.data.key} | base64 -d") == "value"
        assert container_of(w1, "kept") == container
        assert w1.run("kubectl exec kept -- echo reachable") == "reachable\n"
