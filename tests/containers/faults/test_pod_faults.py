"""Each fault of Pods as the Pods see it, its end after a crash, and the examples of docs/reference/chaos.md.

With KUBUS_TEST_RUNTIME=docker, the Pods run in Docker. tests/containers/machines/long_systemd.py covers netem and
cgroup v2.
"""

import asyncio
import contextlib
import functools
import json
import math
import os
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

import kubus
from kubus.chaos.faults import CrashPods, DeletePods, PodFault, PodSelection
from kubus.chaos.planning.chaos_mesh import API_VERSION
from kubus.chaos.programs import pod_faults
from kubus.cluster import exits
from tests.actors.kubelet.real_pods import container, script
from tests.conftest import brought_up
from tests.containers.faults.pod_workload import Workload, deployed
from tests.kubus.chaos.manifests import manifest, steps_of
from tests.support.cluster import RESTARTING_CONFIG, Cluster
from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.timeout(600)]

HOLDER = """
import sys, kubus
from kubus.chaos.programs import pod_faults as faults
cluster = kubus.connect(sys.argv[1])
with (
    faults.partition(cluster, "app=web", "app=db"),
    faults.limit_bandwidth(cluster, "app=web", kbit_s=1000),
    faults.fail_dns(cluster, "app=web"),
    faults.stress(cluster, "app=db", memory="8Mi"),
    faults.pause_containers(cluster, "app=other"),
):
    print("held", flush=True)
    sys.stdin.read()
"""


@pytest.fixture(scope="module")
def workload() -> Iterator[Workload]:
    need_real()
    for cluster in brought_up(real=True, config=RESTARTING_CONFIG):
        with deployed(cluster) as pods:
            yield pods


def processes_with(word: str, cluster: Cluster) -> list[psutil.Process]:
    """Return the guards or the stress processes of this cluster."""
    uids = [path.name for path in cluster.data_dir.glob("nodes/*/pods/*")]
    marks = [str(cluster.data_dir), *uids, *(uid.replace("-", "_") for uid in uids)]
    lines = {process: " ".join(process.info["cmdline"] or ()) for process in psutil.process_iter(["cmdline"])}
    return [process for process, line in lines.items() if word in line and any(mark in line for mark in marks)]


def changes_in(workload: Workload, app: str) -> str:
    """Return the nftables tables and the qdiscs in a Pod's network namespace."""
    return run_in_network_of(workload, app, "nft list tables; tc qdisc show | sed /noqueue/d")


def run_in_network_of(workload: Workload, app: str, script: str) -> str:
    uid = workload.pod(app)["metadata"]["uid"]
    members = [
        process
        for process in psutil.process_iter(["create_time"])
        if all(uid in read_or_empty(Path(f"/proc/{process.pid}/{name}")) for name in ("cgroup", "mountinfo"))
    ]
    oldest = min(members, key=lambda process: process.info["create_time"])  # PIDs wrap around, and children exit
    command = ["nsenter", f"--net=/proc/{oldest.pid}/ns/net", "sh", "-ec", script]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


def read_or_empty(path: Path) -> str:
    try:
        return path.read_text()
    except OSError:  # the process has exited
        return ""


def wait_for_ticks(workload: Workload, app: str, count: int = 10) -> None:
    """Let time pass on the clock of a Pod that no fault affects."""
    end = workload.ticks(app) + count
    eventually(lambda: workload.ticks(app) >= end, f"{app} is running")


def test_a_partition_separates_only_its_two_sides(workload: Workload):
    db = workload.ip("db"), workload.service_ip("db")
    with workload.connection.partition("app=db", "app=web") as proof:
        assert workload.reachable("web", *db) == [False, False]
        assert workload.reachable("other", *db, workload.ip("web"), limit_s=20) == [True, True, True]
    assert len(proof.pods) == 2 and "packets were dropped" in proof.evidence
    assert workload.reachable("web", *db, limit_s=20) == [True, True]

    async def leave_a_partition_by_an_error():
        async with workload.connection.connect_async() as cluster, cluster.partition("app=db", "app=web") as proof:
            assert workload.reachable("web", db[0]) == [False]
            raise LookupError(proof.evidence)

    with pytest.raises(LookupError, match="packets were dropped"):
        asyncio.run(leave_a_partition_by_an_error())
    assert workload.reachable("web", db[0], limit_s=5) == [True]  # sooner than the fault's lease expires


def test_a_partition_stalls_an_established_connection_through_a_service(workload: Workload):
    def echoed() -> int:
        return int(workload.shell("web", "cat /tmp/echoed | wc -c"))

    workload.shell("web", f"(tail -f /tmp/ticks | nc {workload.service_ip('db')} 7 >/tmp/echoed) >/dev/null 2>&1 &")
    eventually(echoed, "the connection carries data")
    for direction in ("both", "to", "from"):
        with pod_faults.partition(workload.connection, "app=web", "app=db", direction=direction):
            wait_for_ticks(workload, "other", 3)
            before = echoed()
            wait_for_ticks(workload, "other", 20)
            assert echoed() == before
        eventually(lambda before=before: echoed() > before, "the same connection continues")
    assert changes_in(workload, "web") == changes_in(workload, "db") == ""


def test_a_one_way_partition_lets_packets_through_in_the_other_direction(workload: Workload):
    def pings_received(app: str) -> int:
        names, values = (line.split() for line in workload.shell(app, "grep Icmp: /proc/net/snmp").splitlines())
        return int(values[names.index("InEchos")])

    with pod_faults.partition(workload.connection, "app=web", "app=db", direction="to"):
        before = pings_received("web"), pings_received("db")
        assert (
            workload.lost_percent("web", workload.ip("db"), 5)
            == workload.lost_percent("db", workload.ip("web"), 5)
            == 100
        )
        assert (pings_received("web"), pings_received("db")) == (before[0] + 5, before[1])


@pytest.mark.parametrize("direction", ["to", "from"])
def test_a_partition_without_peers_isolates_the_pod(workload: Workload, direction):
    with pod_faults.partition(workload.connection, "app=db", direction=direction):
        assert workload.reachable("other", workload.ip("db"), workload.ip("web"), limit_s=3) == [False, True]
        assert workload.reachable("db", "127.0.0.1", limit_s=20) == [True]


def test_an_external_target_with_a_port_spares_its_other_ports(workload: Workload):
    address = workload.ip("db")
    spec = f"action: partition, selector: {{labelSelectors: {{app: web}}}}, externalTargets: ['{address}:80']"
    with pod_faults.hold(workload.connection, steps_of(manifest("NetworkChaos", spec))[0].fault):
        assert workload.reachable("web", address) == [False]
        assert workload.shell("web", f"echo hello | nc {address} 7") == "hello"


def test_a_fault_of_one_port_spares_the_others(workload: Workload):
    cluster, address = workload.connection, workload.service_ip("db")
    for fault in (
        cluster.partition("app=db", "app=web", ports=80),
        cluster.partition("app=db", direction="from", ports=[80, 81]),
        cluster.lose_packets("app=db", percent=100, ports=80),
        cluster.delay_packets("app=web", "app=db", delay_ms=1500, ports=80),
    ):
        with fault:
            assert workload.reachable("web", address) == [False]
            assert workload.shell("web", f"echo hello | nc -w 1 {address} 7") == "hello"


def test_a_fault_of_a_port_without_traffic_has_no_effect(workload: Workload):
    cluster = workload.connection
    for fault in (
        cluster.partition("app=db", "app=web", ports=8000),
        cluster.partition("app=db", direction="from", ports=8000),
        cluster.delay_packets("app=web", "app=db", delay_ms=10, ports=8000),
    ):
        with pytest.raises(kubus.NoEffectError, match="no packet from or to port 8000"), fault:
            assert workload.reachable("web", workload.ip("db"), limit_s=20) == [True]


def test_a_delay_loses_no_packets_not_even_at_its_end(workload: Workload):
    def arrivals() -> int:
        return int(workload.shell("db", "grep Udp: /proc/net/snmp | tail -1").split()[2])  # NoPorts

    send = f"import socket; [socket.socket(type=2).sendto(b'x', ('{workload.ip('db')}', 9)) for _ in range(3000)]"
    before = arrivals()
    with workload.connection.delay_packets("app=web", "app=db", delay_ms=2000):
        run_in_network_of(workload, "web", shlex.join([sys.executable, "-c", send]))
    assert arrivals() - before >= 3000


@pytest.mark.parametrize(("effect", "trace"), [(CrashPods(), {"start"}), (DeletePods(2), {"start", "hook", "term"})])
def test_only_a_deletion_lets_a_program_clean_up(workload: Workload, tmp_path, effect, trace):
    cluster, log = workload.connection, tmp_path / "log"
    main = container(
        command=script("trap 'echo term >>/out/log; exit' TERM; echo start >>/out/log; sleep 600 & wait"),
        lifecycle={"preStop": {"exec": {"command": script("echo hook >>/out/log")}}},
        volumeMounts=[{"name": "out", "mountPath": "/out"}],
    )
    spec = {"containers": [main], "volumes": [{"name": "out", "hostPath": {"path": str(tmp_path)}}]}
    uid = cluster.create("pods", {"metadata": {"name": "tidy"}, "spec": spec})["metadata"]["uid"]
    cluster.wait("pods", "tidy", "Ready")
    eventually(log.exists, "the program has started")
    with pod_faults.hold(cluster, PodFault(PodSelection(("default",), names=("default/tidy",)), effect)):
        eventually(lambda: not list(cluster.data_dir.glob(f"nodes/*/pods/{uid}")), "the Pod is removed")
    assert sorted(log.read_text().split()) == sorted(trace)


def test_a_replacement_joins_the_partition(workload: Workload):
    with pod_faults.partition(workload.connection, "app=db", "app=web"):
        workload.cluster.kubectl("delete", "pods", "-l", "app=db")
        address = eventually(
            lambda: workload.ip("db"), "the replacement has an address", retry_on=(KeyError, ValueError)
        )
        eventually(lambda: workload.reachable("other", address) == [True], "the replacement serves")
        eventually(lambda: workload.lost_percent("web", address, 5) == 100, "the replacement is cut off")
        assert workload.reachable("web", workload.service_ip("db")) == [False]
    workload.wait_until_connected()


def test_loss_affects_its_share_of_the_packets_to_the_peers(workload: Workload):
    with pod_faults.lose_packets(workload.connection, "app=web", "app=db", percent=30):
        assert 15 <= workload.lost_percent("web", workload.ip("db"), 400) <= 45  # six standard deviations
        assert workload.lost_percent("web", workload.ip("other")) == 0
    with pod_faults.lose_packets(workload.connection, "app=web", "app=db", percent=100):
        assert workload.reachable("web", workload.service_ip("db")) == [False]
    assert workload.lost_percent("web", workload.ip("db")) == 0


def test_bandwidth_is_limited_to_the_peers(workload: Workload):
    with pod_faults.limit_bandwidth(workload.connection, "app=db", "app=web", kbit_s=160):
        began_s = time.monotonic()
        assert workload.reachable("web", f"{workload.service_ip('db')}/big", limit_s=60) == [True]
        assert time.monotonic() - began_s > 100_000 * 8 / 160_000 * 0.9
        with pod_faults.limit_bandwidth(workload.connection, "app=db", "app=other", kbit_s=8):
            assert changes_in(workload, "db").count("qdisc tbf") == 2
            assert workload.reachable("other", f"{workload.ip('db')}/big", limit_s=7) == [False]
            assert workload.reachable("web", f"{workload.ip('db')}/big", limit_s=60) == [True]
        assert "tbf" in changes_in(workload, "db")
    with pod_faults.limit_bandwidth(workload.connection, "app=db", "app=web", kbit_s=1):
        assert workload.reachable("other", f"{workload.ip('db')}/big", limit_s=20) == [True]
    assert changes_in(workload, "db") == ""


def test_each_peer_has_its_own_delay(workload: Workload):
    delay = functools.partial(workload.connection.delay_packets, "app=web")
    with delay("app=db", delay_ms=100), delay("app=other", delay_ms=900):
        near_ms, far_ms = (workload.round_trip_ms("web", workload.ip(app)) for app in ("db", "other"))
        assert 100 <= near_ms < 900 <= far_ms < math.inf
    assert changes_in(workload, "web") == ""


def test_tcp_repairs_what_the_network_does_to_its_packets(workload: Workload):
    spec = "action: netem, selector: {labelSelectors: {app: db}}, delay: {latency: 10ms, jitter: 5ms}"
    spec += ", corrupt: {corrupt: '10'}, duplicate: {duplicate: '30'}"
    with pod_faults.hold(workload.connection, steps_of(manifest("NetworkChaos", spec))[0].fault):
        # After a count, ping waits for twice its longest round trip, which a corrupted timestamp can make minutes.
        assert "DUP!" in workload.shell("web", f"ping -w 3 -i 0.01 {workload.ip('db')}")
        assert workload.shell("web", "wget -qO- http://db/big | md5sum") == workload.shell("db", "md5sum </tmp/www/big")


def test_dns_fails_only_for_the_pods_and_the_names(workload: Workload):
    def resolve(app: str, name: str) -> str:
        return workload.shell(app, f"nslookup -type=a {name}.default.svc.cluster.local. || true")

    with pod_faults.fail_dns(workload.connection, "app=web", "DB.*"):
        assert "SERVFAIL" in resolve("web", "db")
        assert workload.service_ip("other") in resolve("web", "other")
        assert workload.service_ip("db") in resolve("other", "db")
    assert workload.service_ip("db") in resolve("web", "db")


def test_a_paused_container_stands_still_and_continues(workload: Workload):
    with pod_faults.pause_containers(workload.connection, "app=db"):
        with pod_faults.pause_containers(workload.connection, "app=db"):
            before = workload.ticks("db")
        wait_for_ticks(workload, "other")
        assert workload.ticks("db") == before
    wait_for_ticks(workload, "db")


def test_a_fault_that_something_else_has_ended_is_reported(workload: Workload):
    with pytest.raises(kubus.NoEffectError, match="ended early"), workload.connection.stress("app=db", memory="8Mi"):
        (worker,) = processes_with("stress_worker", workload.cluster)
        worker.kill()
        worker.wait(30)
    for fault in (workload.connection.partition, workload.connection.fail_dns):
        with pytest.raises(kubus.NoEffectError, match="cannot hold"), fault("app=db"):
            run_in_network_of(workload, "db", "nft flush ruleset")


def test_a_paused_pod_can_be_deleted(workload: Workload):
    with pod_faults.pause_containers(workload.connection, "app=db"):
        workload.cluster.kubectl("delete", "pod", workload.pod("db")["metadata"]["name"])
    workload.wait_until_connected()


def test_a_killed_container_restarts(workload: Workload):
    before = workload.pod("db")["status"]["containerStatuses"][0]["restartCount"]
    pod_faults.kill_containers(workload.connection, "app=db", "main")
    eventually(lambda: workload.pod("db")["status"]["containerStatuses"][0]["restartCount"] == before + 1, "a restart")
    assert workload.pod("db")["status"]["containerStatuses"][0]["lastState"]["terminated"]["exitCode"] == 137
    workload.wait_until_connected()


def test_stress_is_charged_to_the_container_and_limited_by_it(workload: Workload):
    def usage() -> tuple[int, int]:
        """Return the memory and the CPU time in nanoseconds, as the container reads them."""
        v1 = "cat memory/memory.usage_in_bytes cpuacct/cpuacct.usage"
        v2 = "cat memory.current; echo $(head -1 cpu.stat | cut -d' ' -f2)000"
        memory, cpu = workload.shell("db", f"cd /sys/fs/cgroup; if test -e memory; then {v1}; else {v2}; fi").split()
        return int(memory), int(cpu)

    with pod_faults.stress(workload.connection, "app=db", cpus=1, memory="60Mi"):
        (worker,) = processes_with("stress_worker", workload.cluster)
        memory, cpu_ns = usage()
        assert memory > 60 * 2**20
        own_s = worker.cpu_times().user
        eventually(lambda: worker.cpu_times().user > own_s + 0.5, "the stress uses CPU time", 300)
        assert usage()[1] - cpu_ns > 0.45e9
    assert usage()[0] < 30 * 2**20 and not worker.is_running()
    with pod_faults.stress(workload.connection, "app=db", memory="1Ti") as proof:
        assert "OOM kill" in proof.evidence or "exited" in proof.evidence
    workload.wait_until_connected()


def test_faults_that_would_affect_the_machine_are_refused(workload: Workload):
    overrides = json.dumps({"spec": {"hostNetwork": True, "terminationGracePeriodSeconds": 0}})
    image = "--image=kubus.local/toolbox:latest"
    workload.cluster.kubectl("run", "host", image, f"--overrides={overrides}", "--", "sleep", "1000")
    workload.cluster.kubectl("wait", "--for=condition=Ready", "pod/host", "--timeout=60s")
    for fault, reason in (
        (pod_faults.partition(workload.connection, "run=host"), "hostNetwork"),
        (pod_faults.partition(workload.connection, "app=web", "run=host"), "hostNetwork"),
        (pod_faults.fail_dns(workload.connection, "run=host"), "hostNetwork"),
        (pod_faults.fail_dns(workload.connection, "app=web", "localhost"), "/etc/hosts"),
        (pod_faults.stress(workload.connection, "run=host", memory="1Pi"), "the machine can spare only"),
        (pod_faults.pause_containers(workload.connection, "run=host", "side"), "no container 'side'"),
    ):
        with pytest.raises(ValueError, match=reason):
            fault.__enter__()
    workload.cluster.kubectl("delete", "pod/host")


@pytest.mark.long
@pytest.mark.parametrize("victims", ["caller", "all of Kubus", "kubelet and guards"])
def test_faults_end_after_a_crash(workload: Workload, victims):
    cluster, pipe = workload.cluster, subprocess.PIPE
    with subprocess.Popen([sys.executable, "-c", HOLDER, cluster.data_dir], stdin=pipe, stdout=pipe) as caller:
        assert caller.stdout.readline() == b"held\n"
        guards = processes_with("kubus-fault-", cluster)
        assert len(guards) == 6 and "tbf" in changes_in(workload, "web")
        status = workload.connection.full_status(memory=False)
        pods = {app: workload.pod(app) for app in ("web", "db", "other")}
        caller.kill()
    if victims == "all of Kubus":
        for pid in [status.supervisor.pid, *(actor.pid for actor in status.actors)]:
            with contextlib.suppress(ProcessLookupError):  # actors die with their supervisor
                os.kill(pid, signal.SIGKILL)
    elif victims == "kubelet and guards":
        for guard in guards:
            guard.kill()
        workload.connection.kill("kubelet@w1")
    offline = Workload(cluster, workload.connection)
    offline.pod = pods.__getitem__
    eventually(lambda: changes_in(offline, "web") + changes_in(offline, "db") == "", "the rules are gone")
    wait_for_ticks(offline, "other")
    eventually(lambda: not processes_with("stress_worker", cluster), "the stress has ended")
    eventually(lambda: not list(cluster.data_dir.glob("nodes/*/faults/*")), "the records are gone")
    if victims == "all of Kubus":
        cluster.up()
    workload.wait_until_connected()


def test_an_interrupted_fault_is_applied_again_and_reported(workload: Workload):
    with pytest.raises(kubus.NoEffectError, match="interrupted"), pod_faults.partition(workload.connection, "app=db"):
        before = changes_in(workload, "db")
        workload.connection.kill("kubelet@w1")
        eventually(lambda: changes_in(workload, "db") not in ("", before), "the fault is applied again", 60)
        wait_for_ticks(workload, "other", 40)


@pytest.mark.long
def test_documented_python_example_works(workload: Workload):
    """It calls kubectl, so it runs in the cluster's network namespace."""
    (example,) = examples("chaos.md", "Python methods")
    call = f"import kubus; test_web_needs_the_database(kubus.connect({str(workload.cluster.data_dir)!r}))"
    workload.cluster.run(sys.executable, "-c", f"{example}\n{call}")


@pytest.mark.long
def test_documented_commands_work(workload: Workload, tmp_path):
    split, from_file = examples("chaos.md", "Chaos Mesh manifests")
    (tmp_path / "split.yaml").write_text(split)
    for command in (*examples("chaos.md", "Faults of Pods"), from_file):
        words = shlex.split(command.replace("60", "2").replace("split.yaml", f"{tmp_path}/split.yaml"))[1:]
        output = workload.cluster.kubus(*words, limit_s=200).stdout
        assert "packets were dropped" in output and "passed: " in output


@pytest.mark.long
def test_a_failure_shrinks_to_its_fault_and_is_replayed(workload: Workload, tmp_path):
    head = {"apiVersion": API_VERSION, "metadata": {"name": "test"}}
    pods = {"mode": "all", "selector": {"labelSelectors": {"app": "db"}}, "duration": "6s"}
    specs = {"DNSChaos": {"action": "random"}, "PodChaos": {"action": "pod-failure"}}
    manifests = [json.dumps(head | {"kind": kind, "spec": pods | spec}) for kind, spec in specs.items()]
    (tmp_path / "faults.yaml").write_text("\n---\n".join(manifests))
    run = functools.partial(workload.cluster.kubus, "chaos", status=exits.FAILURE, limit_s=500)
    probe = f"--probe=http://{workload.ip('db')}/", "--gap=3"
    output = run(f"--filename={tmp_path}/faults.yaml", *probe, "--shrink", f"--timeline={tmp_path}/run.json").stdout
    assert "fewest faults: PodChaos/test: stop the containers of the Pods with app=db for 6 s\n" in output
    assert "failed: the probe failed" in run(f"--replay={tmp_path}/run.json").stdout
