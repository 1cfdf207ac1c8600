"""Tests for Pods on real containerd: volumes, probes, hooks, restarts, logs, and kubelet and containerd crashes."""

import contextlib
import json
import os
import signal
import subprocess
import time
from pathlib import Path

import pytest

from tests.actors.kubelet.real_pods import (
    await_ready,
    container,
    default,
    events,
    is_ready,
    pod,
    remove,
    run_in,
    run_pod,
    script,
    status,
)
from tests.judges.conformance.pods import stoppable
from tests.support.cluster import Cluster
from tests.support.polling import eventually

pytestmark = [pytest.mark.real, pytest.mark.timeout(300)]

OFTEN = {"periodSeconds": 1, "timeoutSeconds": 10}  # of probes: on a busy machine a command may take a second


@pytest.fixture(scope="module")
def node(own_real_cluster: Cluster) -> Cluster:
    return own_real_cluster


def kill(node: Cluster, name: str) -> None:
    """Kill a container from the host, because an exec'd command would die with it before reporting its exit."""
    for process in _processes_of(status(node, name)["containerID"].partition("://")[2]):
        with contextlib.suppress(ProcessLookupError):  # it exited with the container's main process
            os.kill(process, signal.SIGKILL)


def test_a_rule_restarts_all_containers(node: Cluster) -> None:
    """The sandbox is reused, so the Pod keeps its IP address and its volumes."""
    rules = [{"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [88]}}]
    mount = [{"name": "d", "mountPath": "/d"}]
    stay = "; trap 'exit 0' TERM; sleep 1000000 & wait"
    fail = "until grep -q side /d/starts; do sleep 0.1; done; touch /d/failed; exit 88"
    fails_once = f"echo source >> /d/starts; test -e /d/failed || {{ {fail}; }}"
    source = container("source", script(fails_once + stay), restartPolicy="Never", restartPolicyRules=rules)
    side = container("side", script("echo side >> /d/starts" + stay))
    init = container("init", script("echo init >> /d/starts"))
    run_pod(
        node, "ruled", source | {"volumeMounts": mount}, side | {"volumeMounts": mount}, restartPolicy="Never",
        initContainers=[init | {"volumeMounts": mount}], volumes=[{"name": "d", "emptyDir": {}}],
    )  # fmt: skip
    eventually(lambda: status(node, "ruled", "source")["restartCount"] == 1, "the source was restarted", 60)
    await_ready(node, "ruled")
    assert [status(node, "ruled", name)["restartCount"] for name in ("init", "source", "side")] == [1, 1, 1]

    def all_starts() -> list[str]:  # a container can be ready before its script prints anything
        found = run_in(node, "ruled", "cat /d/starts", "side").split()
        return found if len(found) >= 6 else []

    starts = eventually(all_starts, "each container has logged two starts", 20)
    assert starts[0] == starts[3] == "init"
    assert sorted(starts[:3]) == sorted(starts[3:]) == ["init", "side", "source"]
    assert pod(node, "ruled")["status"]["phase"] == "Running"
    remove(node, "ruled")


def test_a_container_sees_its_volumes_and_variables(node: Cluster) -> None:
    node.apply(json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "cm"}, "data": {"a": "one"}}))
    node.apply(
        json.dumps({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "sec"}, "stringData": {"pw": "hush"}})
    )
    volumes = [
        {"name": "cm", "configMap": {"name": "cm"}},
        {"name": "sec", "secret": {"secretName": "sec", "defaultMode": 0o400}},
        {"name": "up", "downwardAPI": {"items": [{"path": "labels", "fieldRef": {"fieldPath": "metadata.labels"}}]}},
        {"name": "token", "projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]}},
        {"name": "memory", "emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}},
        {"name": "disk", "emptyDir": {}},
    ]
    env = [
        {"name": "PW", "valueFrom": {"secretKeyRef": {"name": "sec", "key": "pw"}}},
        {"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
        {"name": "MEMORY", "valueFrom": {"resourceFieldRef": {"resource": "limits.memory", "divisor": "1Mi"}}},
        {"name": "BUILT", "value": "$(PW)-$(IP)"},
    ]
    mounts = [{"name": volume["name"], "mountPath": f"/{volume['name']}"} for volume in volumes]
    mounts.append({"name": "cm", "mountPath": "/single", "subPath": "a"})
    mounts.append({"name": "disk", "mountPath": "/below", "subPathExpr": "sub/$(PW)"})
    limits = {"limits": {"memory": "48Mi"}}
    run_pod(
        node, "files", container(env=env, volumeMounts=mounts, resources=limits), volumes=volumes,
        metadata={"labels": {"app": "files"}}, hostAliases=[{"ip": "1.2.3.4", "hostnames": ["alias.test"]}],
    )  # fmt: skip
    await_ready(node, "files")
    ip = pod(node, "files")["status"]["podIP"]
    shown = run_in(node, "files", 'echo "$PW $MEMORY $BUILT"; cat /cm/a; echo; cat /sec/pw; echo; cat /up/labels; echo')
    assert shown.splitlines() == [f"hush 48 hush-{ip}", "one", "hush", 'app="files"']
    assert run_in(node, "files", "cut -d. -f1 /token/token | head -c 2").startswith("ey")
    assert "tmpfs" in run_in(node, "files", "grep ' /memory ' /proc/mounts; grep ' /sec ' /proc/mounts")
    assert run_in(node, "files", "stat -L -c %a /sec/pw").strip() == "400"
    assert "1.2.3.4\talias.test" in run_in(node, "files", "cat /etc/hosts")
    assert run_in(node, "files", "hostname").strip() == "files"
    node.kubectl("patch", "configmap", "cm", "--type=merge", "-p", '{"data":{"a":"two"}}')
    eventually(lambda: run_in(node, "files", "cat /cm/a") == "two", "the mounted ConfigMap follows", 20)
    assert run_in(node, "files", "cat /single") == "one", "a sub-path keeps what it was mounted with"
    node.kubectl("label", "pod", "files", "more=yes")
    eventually(lambda: 'more="yes"' in run_in(node, "files", "cat /up/labels"), "mounted labels follow", 20)
    remove(node, "files")


def test_pod_waits_for_a_missing_secret(node: Cluster) -> None:
    env = [{"name": "PW", "valueFrom": {"secretKeyRef": {"name": "late", "key": "pw"}}}]
    run_pod(node, "waits", container(env=env))
    reason = "CreateContainerConfigError"
    eventually(lambda: status(node, "waits")["state"]["waiting"]["reason"] == reason, reason, 20)
    assert 'secret "late" not found' in status(node, "waits")["state"]["waiting"]["message"]
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "late"}, "stringData": {"pw": "x"}}
    node.apply(json.dumps(secret))
    eventually(lambda: is_ready(node, "waits"), "the pod starts once its Secret is there, not at the next try", 8)
    remove(node, "waits")


def test_containers_restart_after_their_mounted_objects_are_deleted(node: Cluster) -> None:
    """This must work both before and after a kubelet restart."""
    for kind in ("ConfigMap", "Secret"):
        node.apply(json.dumps({"apiVersion": "v1", "kind": kind, "metadata": {"name": "gone"}, "data": {"a": "MQ=="}}))
    sources = [{"configMap": {"name": "gone"}}, {"serviceAccountToken": {"path": "token"}}]
    volumes = [
        {"name": "cm", "configMap": {"name": "gone"}},
        {"name": "sec", "secret": {"secretName": "gone"}},
        {"name": "all", "projected": {"sources": sources}},
    ]
    mounts = [{"name": volume["name"], "mountPath": f"/{volume['name']}"} for volume in volumes]
    run_pod(node, "bereft", container(volumeMounts=mounts), volumes=volumes)
    await_ready(node, "bereft")
    node.kubectl("delete", "configmap,secret", "gone")
    for count in (1, 2):
        kill(node, "bereft")
        eventually(lambda count=count: status(node, "bereft")["restartCount"] == count, "it was restarted", 30)
        await_ready(node, "bereft")
        assert run_in(node, "bereft", "cat /cm/a /sec/a /all/a") == "MQ==1MQ=="
        if count == 1:
            eventually(lambda: "FailedMount" in events(node, "bereft"), "an Event is recorded", 10)
            node.kubus("kill", "kubelet@w1")
            eventually(lambda: not run_in(node, "bereft", "true"), "the next kubelet knows the pod", 20)
    remove(node, "bereft")


def test_init_containers_sidecars_and_hooks_run(node: Cluster) -> None:
    shared = [{"name": "d", "mountPath": "/d"}]
    inits = [
        container("proxy", restartPolicy="Always", startupProbe={"exec": {"command": ["true"]}, **OFTEN}),
        container("prepare", script("echo prepared > /d/init"), volumeMounts=shared),
    ]
    hooks = {
        "postStart": {"exec": {"command": script("echo hello > /d/post")}},
        "preStop": {"exec": {"command": script("touch /d/pre; until [ -e /d/seen ]; do sleep 0.1; done")}},
    }
    main = container("c", volumeMounts=shared, lifecycle=hooks)
    watcher = container("w", volumeMounts=shared)
    run_pod(node, "ordered", main, watcher, initContainers=inits, volumes=[{"name": "d", "emptyDir": {}}],
            terminationGracePeriodSeconds=20)  # fmt: skip
    await_ready(node, "ordered")
    assert run_in(node, "ordered", "cat /d/init /d/post").split() == ["prepared", "hello"]
    assert status(node, "ordered", "prepare")["state"]["terminated"]["reason"] == "Completed"
    assert status(node, "ordered", "proxy")["started"] is True
    uid = pod(node, "ordered")["metadata"]["uid"]
    volume = default(node).empty_dir("ordered", "d")
    node.kubectl("delete", "pod", "ordered", "--wait=false")
    eventually((volume / "pre").exists, "the preStop hook runs", 15)
    (volume / "seen").touch()
    eventually(lambda: not (node.data_dir / "nodes/w1/pods" / uid).exists(), "the pod is gone", 40)


def test_probes_decide_readiness_and_restarts(node: Cluster) -> None:
    server = container("c", script(stoppable("mkdir -p /w; echo ok > /w/ready; httpd -f -p 8080 -h /w")), ports=[
        {"name": "http", "containerPort": 8080}],
        readinessProbe={"httpGet": {"path": "/ready", "port": "http"}, **OFTEN, "failureThreshold": 1},
        livenessProbe={"exec": {"command": script("test ! -e /w/sick")}, **OFTEN, "failureThreshold": 2},
        startupProbe={"tcpSocket": {"port": 8080}, **OFTEN, "failureThreshold": 30},
    )  # fmt: skip
    run_pod(node, "probed", server)
    await_ready(node, "probed")
    run_in(node, "probed", "mv /w/ready /w/away")
    eventually(lambda: not is_ready(node, "probed"), "unready when its probe fails", 15)
    run_in(node, "probed", "mv /w/away /w/ready")
    await_ready(node, "probed")
    run_in(node, "probed", "touch /w/sick")
    eventually(lambda: status(node, "probed")["restartCount"] == 1, "restarted by its liveness probe", 30)
    await_ready(node, "probed")
    eventually(lambda: {"Unhealthy", "Killing"} <= set(events(node, "probed")), "Events are recorded", 10)
    remove(node, "probed")


def test_exited_container_reports_exit_code_and_message(node: Cluster) -> None:
    run_pod(node, "told", container("c", script("echo why > /dev/termination-log; exit 3")), restartPolicy="Never")
    run_pod(node, "done", container("c", ["true"]), restartPolicy="OnFailure")
    eats = script("until [ -e /m/go ]; do sleep 0.05; done; dd if=/dev/zero of=/m/x bs=1M count=64")
    greedy = container(
        "c", eats, resources={"limits": {"memory": "16Mi"}}, volumeMounts=[{"name": "m", "mountPath": "/m"}]
    )
    run_pod(node, "greedy", greedy, restartPolicy="Never", volumes=[{"name": "m", "emptyDir": {"medium": "Memory"}}])
    eventually(lambda: pod(node, "told")["status"]["phase"] == "Failed", "the Pod has failed", 30)
    ended = status(node, "told")["state"]["terminated"]
    assert (ended["exitCode"], ended["reason"], ended["message"].strip()) == (3, "Error", "why")
    eventually(lambda: pod(node, "done")["status"]["phase"] == "Succeeded", "done has succeeded", 30)
    await_ready(node, "greedy")  # containerd watches for OOM events only after a container has started
    (default(node).empty_dir("greedy", "m") / "go").touch()
    eventually(lambda: pod(node, "greedy")["status"]["phase"] == "Failed", "greedy was killed", 30)

    def is_oom_kill() -> bool:
        return status(node, "greedy")["state"]["terminated"]["reason"] == "OOMKilled"

    eventually(is_oom_kill, "the reason is known: the kernel reports it separately from the exit", 10)
    remove(node, "told", "done", "greedy")


def test_a_killed_process_is_restarted_and_its_log_kept(node: Cluster) -> None:
    run_pod(node, "killed", container("c", script(stoppable("echo alive; sleep 1000000"))))
    default(node).read_until("killed", lambda text: text == "alive\n", "it is alive")
    await_ready(node, "killed")  # the log can be read before the status has the container ID
    kill(node, "killed")
    eventually(lambda: status(node, "killed")["restartCount"] == 1, "restarted", 30)
    await_ready(node, "killed")
    assert status(node, "killed")["lastState"]["terminated"]["exitCode"] == 137
    assert node.kubectl("logs", "killed", "--previous").startswith("alive")
    remove(node, "killed")


def test_logs_are_read_and_followed(node: Cluster) -> None:
    talks = script("seq 1 5000; until [ -e /d/heard ]; do sleep 0.1; done; echo last")
    made = container("c", talks, volumeMounts=[{"name": "d", "mountPath": "/d"}])
    run_pod(node, "talks", made, restartPolicy="Never", volumes=[{"name": "d", "emptyDir": {}}])
    await_ready(node, "talks")
    eventually(lambda: node.kubectl("logs", "talks").count("\n") >= 5000, "5,000 lines", 20)
    command = node.inside(["kubectl", "logs", "talks", "-f", "--tail=1"])
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=node.environment()) as following:
        try:
            assert following.stdout is not None and following.stdout.readline() == "5000\n"
            (default(node).empty_dir("talks", "d") / "heard").touch()
            assert following.stdout.read() == "last\n"
        finally:
            following.kill()
    everything = node.kubectl("logs", "talks").splitlines()
    assert everything == [*(str(number) for number in range(1, 5001)), "last"]
    assert node.kubectl("logs", "talks", "--tail=3").split() == ["4999", "5000", "last"]
    assert node.kubectl("logs", "talks", "--limit-bytes=4") == "1\n2\n"
    stamped = node.kubectl("logs", "talks", "--tail=1", "--timestamps").split()
    assert stamped[1] == "last"
    assert stamped[0].endswith("Z")
    uid, identity = pod(node, "talks")["metadata"]["uid"], status(node, "talks")["containerID"].partition("://")[2]
    shown = Path(f"/var/log/pods/default_talks_{uid}/c/0.log")
    assert shown.read_text().splitlines()[-1].endswith(" stdout F last")
    link = Path(f"/var/log/containers/talks_default_c-{identity}.log")
    assert link.readlink() == shown
    remove(node, "talks")
    assert not os.path.lexists(link)
    assert not shown.parent.parent.exists()


def test_cgroups_follow_the_standard_layout(node: Cluster) -> None:
    amounts = {"cpu": "100m", "memory": "32Mi"}
    classes = {
        "burstable/": {"requests": amounts},
        "besteffort/": {},
        "": {"requests": amounts, "limits": amounts},
    }
    for number, resources in enumerate(classes.values()):
        run_pod(node, f"classy-{number}", container(resources=resources))
    for number, level in enumerate(classes):
        await_ready(node, f"classy-{number}")
        uid = pod(node, f"classy-{number}")["metadata"]["uid"]
        identity = status(node, f"classy-{number}")["containerID"].partition("://")[2]
        first, *_ = _processes_of(identity)
        output = Path(f"/proc/{first}/cgroup").read_text()
        assert f"/kubepods/{level}pod{uid}/{identity}\n" in output
    remove(node, *(f"classy-{number}" for number in range(len(classes))))


def test_pods_survive_kubelet_and_containerd_crashes(node: Cluster) -> None:
    for number in range(3):
        run_pod(node, f"stays-{number}")
    for number in range(3):
        await_ready(node, f"stays-{number}")
    before = {number: status(node, f"stays-{number}")["containerID"] for number in range(3)}
    node.kubus("kill", "kubelet@w1")
    node.kubus("kill", "containerd@w1")
    node.kubectl("delete", "pod", "stays-0", "--force", "--grace-period=0")
    run_pod(node, "comes")
    await_ready(node, "comes")
    for number in (1, 2):
        await_ready(node, f"stays-{number}")
        assert status(node, f"stays-{number}")["containerID"] == before[number]
        assert status(node, f"stays-{number}")["restartCount"] == 0
    gone = before[0].partition("://")[2]
    eventually(lambda: not _processes_of(gone), "what was deleted meanwhile is ended", 40)
    remove(node, "stays-1", "stays-2", "comes")


def test_pods_converge_after_repeated_kills_during_churn(node: Cluster) -> None:
    for number in range(6):
        run_pod(node, f"many-{number}")
        if number % 2:
            node.kubus("kill", "kubelet@w1")
        if number == 4:
            node.kubectl("delete", "pod", "many-0", "--wait=false")
        time.sleep(0.1)
    for number in range(1, 6):
        await_ready(node, f"many-{number}")
    eventually(lambda: len(default(node).list("pods")) == 5, "the deleted one is gone", 40)
    for number in range(1, 6):
        assert len(_sandboxes_of(pod(node, f"many-{number}")["metadata"]["uid"])) == 1
    remove(node, *(f"many-{number}" for number in range(1, 6)))


def _processes_of(container_id: str) -> list[int]:
    """Return the processes in a container's cgroups."""
    found = []
    for cgroup in Path("/proc").glob("[0-9]*/cgroup"):
        try:
            if container_id in cgroup.read_text():
                found.append(int(cgroup.parent.name))
        except OSError:
            continue
    return found


def _sandboxes_of(uid: str) -> set[str]:
    """Return the cgroups of a pod's containers that hold a pause process: one for each sandbox that lives."""
    found = set()
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if uid in (process / "cgroup").read_text() and b"pause" in (process / "cmdline").read_bytes():
                found.add(process.name)
        except OSError:
            continue
    return found


def test_unused_volume_is_set_up_when_an_ephemeral_container_mounts_it(node: Cluster) -> None:
    space = default(node)
    volumes = [
        {"name": "late", "configMap": {"name": "late"}},
        {"name": "absent", "persistentVolumeClaim": {"claimName": "absent"}},
    ]
    (only,) = space.api.json("GET", "/api/v1/nodes")["items"]
    run_pod(node, "debugged", volumes=volumes, nodeName=only["metadata"]["name"])
    await_ready(node, "debugged")
    assert "FailedMount" not in events(node, "debugged")

    node.kubectl("create", "configmap", "late", "--from-literal=a=one")
    debugger = container("debugger", volumeMounts=[{"name": "late", "mountPath": "/late"}])
    space.patch("pods", "debugged", {"spec": {"ephemeralContainers": [debugger]}}, sub="ephemeralcontainers")
    eventually(lambda: "running" in status(node, "debugged", "debugger")["state"], "the debugger runs", 60)
    assert run_in(node, "debugged", "cat /late/a", "debugger") == "one"
    remove(node, "debugged")
