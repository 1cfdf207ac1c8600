"""Virtual disks and their faults as Pods see them, on a plain node and on nodes with a private root directory."""

import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress

import psutil
import pytest

import kubus
from kubus.chaos.programs.pod_faults import inject_effect
from tests.conftest import brought_up
from tests.containers.faults.disk_workload import READ_BOTH, WRITE_BOTH, DiskPods, loop_devices
from tests.support.cluster import REAL_CONFIG
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.timeout(180)]

CONFIGS = {"plain": REAL_CONFIG, "private": REAL_CONFIG + "private_host_paths: true\n"}
HOLDER = """
import sys, kubus
cluster = kubus.connect(sys.argv[1])
with cluster.fill_disk("name=a"), cluster.slow_disk("name=a", iops=2), cluster.stall_disk("name=a"):
    with cluster.power_off("name=b"):
        print("held", flush=True)
        sys.stdin.read()
"""


@pytest.fixture(scope="module", params=["plain", pytest.param("private", marks=pytest.mark.long)])
def node(request: pytest.FixtureRequest) -> Iterator[DiskPods]:
    need_real()
    for cluster in brought_up(real=True, config=CONFIGS[request.param]):
        with kubus.connect(cluster.data_dir) as client:
            yield DiskPods(cluster, client)


@pytest.fixture
def pods(node: DiskPods) -> Iterator[DiskPods]:
    yield node
    node.remove_all()


def time_synced_writes(pods: DiskPods, count: int) -> float:
    began_s = time.monotonic()
    pods.shell("a", f"for i in $(seq {count}); do echo $i | dd of=/data/timed conv=fsync,notrunc || exit 1; done")
    return time.monotonic() - began_s


def test_a_power_loss_discards_the_unsynced_writes_that_a_kill_keeps(pods: DiskPods):
    pods.start("a", "b", securityContext={"runAsUser": 1000, "fsGroup": 2000})
    pods.shell("a", WRITE_BOTH)
    pods.client.kill_containers("name=a")
    eventually(lambda: pods.cluster.get("pod", "a")["status"]["containerStatuses"][0]["restartCount"], "it restarts")
    pods.wait("a")
    assert pods.shell("a", READ_BOTH).split() == ["synced", "unsynced", "unsynced"]
    pods.shell("a", "rm /data/unsynced")
    for _ in range(2):
        for name in "ab":
            pods.shell(name, WRITE_BOTH)
        assert pods.client.power_loss("test=disks").pods == ["default/a", "default/b"]
        pods.wait("a", "b")
        assert [pods.shell(name, f"{READ_BOTH}; rm -f /data/unsynced") for name in "ab"] == ["synced", "synced"]
    assert "VolumeFailed" not in str(pods.cluster.get("events"))


@pytest.mark.parametrize("is_old", [False, True], ids=["new disk", "disk of 0.8.0"])
def test_only_a_new_disk_discards_a_replacement_that_was_not_synced(pods: DiskPods, is_old: bool):
    pods.start("a")
    if is_old:
        image = pods.image("a")
        pods.cluster.kubectl("delete", "pod/a")
        eventually(lambda: not loop_devices(image.parent.name), "the disk is unmounted")
        subprocess.run(["tune2fs", "-E", "mount_opts=", image], check=True)
        pods.start("a", claim="a")
    replace = "echo new >temporary; mv temporary renamed; echo new >truncated"
    pods.shell("a", f"cd /data; echo old | tee renamed truncated; sync -f .; {replace}; echo | dd of=log conv=fsync")
    evidence = pods.client.power_loss("name=a").evidence
    assert "writes unsynced data back after" in evidence and ("hides a missing fsync" in evidence) == is_old
    pods.wait("a")
    assert pods.shell("a", "cat /data/renamed /data/truncated").count("new") == 2 * is_old


def test_overlapping_faults_of_a_disk_end_separately(pods: DiskPods):
    def limits() -> str:
        return pods.shell("a", "cd /sys/fs/cgroup; cat io.max blkio/*.write_*_device 2>/dev/null; true")

    pods.start("a")
    client = pods.client
    with ExitStack() as earlier:
        earlier.enter_context(client.fill_disk("name=a"))
        earlier.enter_context(client.slow_disk("name=a", iops=1111, bytes_s=999999))
        with client.fill_disk("name=a"), client.slow_disk("name=a", iops=2222):
            assert "1111" in limits() and "999999" in limits()
            earlier.close()
            assert "2222" in limits() and "999999" not in limits()
            assert "No space left" in pods.shell("a", "(echo more >/data/more) 2>&1; true")
    with client.stall_disk("name=a"), client.stall_disk("name=a"):
        assert limits() == ""
    assert pods.shell("a", "echo more >/data/more; cat /data/more") == "more"


def test_a_partition_outlasts_two_overlapping_power_losses(pods: DiskPods):
    def is_cut_off() -> bool:
        return "100% packet loss" in pods.shell("a", f"ping -c 1 -W 1 {address}; true")

    pods.start("a", "b")
    address = pods.cluster.get("pod", "b")["status"]["podIP"]
    with pods.client.partition("name=a"):
        with pods.client.power_off("name=a"):
            pods.client.power_loss("name=a")
        pods.wait("a")
        eventually(is_cut_off, "the new sandbox has joined the partition")
    assert not is_cut_off()


def test_a_power_loss_closes_no_connection_but_a_kill_does(pods: DiskPods):
    def connect() -> str:
        address = pods.cluster.get("pod", "a")["status"]["podIP"]
        pods.shell("peer", f"((echo hello; sleep 600) | nc {address} 7000) >/tmp/{address} 2>&1 &")
        eventually(lambda: pods.shell("peer", f"cat /tmp/{address}") == "hello", "the connection carries data")
        return f"{address}:7000"

    def established() -> list[str]:
        return pods.shell("peer", "netstat -tn | sed -n /ESTABLISHED/p").split()

    pods.start("a", "peer")
    first = connect()
    pods.client.power_loss("name=a")
    pods.wait("a")
    second = connect()
    pods.client.kill_containers("name=a")
    eventually(lambda: second not in established(), "the kill closes its connection")
    assert first in established()


def test_a_shared_disk_loses_power_only_with_all_of_its_pods(pods: DiskPods):
    pods.start("a")
    pods.start("b", claim="a")
    pods.start("directory", storage_class="standard")
    pods.shell("a", WRITE_BOTH)
    with pytest.raises(kubus.NoEffectError, match="another Pod uses volume data"):
        pods.client.power_loss("name=a")
    with pytest.raises(ValueError, match="needs a volume of the StorageClass virtual-disk"):
        pods.client.power_loss("test=disks")
    with pytest.raises(ValueError, match="'/memory' is not a volume of"), pods.client.fill_disk("name=a", "/memory"):
        pytest.fail("the block has begun")
    assert pods.shell("a", READ_BOTH).split() == ["synced", "unsynced", "unsynced"]
    pods.shell("directory", WRITE_BOTH)
    pods.shell("a", f"rm /data/unsynced; {WRITE_BOTH}")
    assert pods.client.power_loss(node="w1").pods == ["default/a", "default/b", "default/directory"]
    pods.wait("a", "b", "directory")
    assert pods.shell("a", READ_BOTH) == pods.shell("b", READ_BOTH) == "synced"
    assert pods.shell("directory", READ_BOTH).split() == ["synced", "unsynced"]


@pytest.mark.long
def test_a_stall_before_a_power_loss_discards_a_write_that_is_under_way(pods: DiskPods):
    """The Pod announces a write only if the previous one is still blocked, which a stall must bring about."""
    writer = """cd /data; n=0; while sleep 0.05; do
        n=$((n + 1)); (echo $n | dd of=$n conv=fsync 2>/dev/null) & sleep 0.1; test -e $n || echo blocked $n
    done"""
    pods.start("a")
    pods.start("b", claim="a")
    pods.shell("a", f"({writer}) >/proc/1/fd/1 2>&1 &")
    eventually(lambda: "1" in pods.shell("a", "ls /data").split(), "the Pod writes")
    with inject_effect(pods.client, {"type": "power-loss", "stalled": True}, "test=disks", "default", None, None):
        pass
    pods.wait("a", "b")
    blocked = re.findall(r"blocked (\d+)", pods.cluster.kubectl("logs", "a", "--previous"))
    assert blocked and blocked[-1] not in pods.shell("b", "echo new >/data/new; ls /data").split()


def test_a_disk_stalls_is_slow_and_fills_up(pods: DiskPods):
    pods.start("a")
    with pods.client.stall_disk("name=a", "/data"):
        writer = pods.shell("a", "(echo late >/data/late) >/dev/null 2>&1 & echo $!")
        eventually(lambda: "disk sleep" in pods.shell("a", f"cat /proc/{writer}/status"), "the writer blocks")
        assert pods.shell("a", "ls /data") == "below"
    eventually(lambda: pods.shell("a", "cat /data/late; true") == "late", "the write completes")
    for limit in ({"iops": 5}, {"bytes_s": 5 * 4096}):
        with pods.client.slow_disk("name=a", "data", **limit):
            assert time_synced_writes(pods, 10) > 1.5
    assert time_synced_writes(pods, 100) < 15
    with pods.client.fill_disk("name=a"):
        assert "No space left" in pods.shell("a", "(echo more >/data/more) 2>&1; true")
    assert pods.shell("a", "echo more >/data/more; ls -A /data").split() == ["below", "late", "more", "timed"]


@pytest.mark.long
@pytest.mark.parametrize("fault", ["stall_disk", "slow_disk", "fill_disk"])
def test_a_disk_fault_outlasts_a_power_loss(pods: DiskPods, fault: str):
    def is_stalled() -> bool:
        return " D " in pods.shell("a", "touch /data/file >/dev/null 2>&1 & cat /proc/[0-9]*/stat; true")

    is_in_effect = {
        "stall_disk": is_stalled,
        "slow_disk": lambda: time_synced_writes(pods, 10) > 1.5,
        "fill_disk": lambda: "No space" in pods.shell("a", "(echo more >/data/$$) 2>&1; true"),
    }[fault]
    pods.start("a")
    pods.shell("a", WRITE_BOTH)
    with getattr(pods.client, fault)("name=a", **({"iops": 5} if fault == "slow_disk" else {})):
        eventually(is_in_effect, "the Pod meets the fault")
        pods.client.power_loss("name=a")
        pods.wait("a")
        eventually(is_in_effect, "the Pod meets the fault again")
    assert pods.shell("a", "echo more >/data/more && cat /below/synced") == "synced"


@pytest.mark.long
@pytest.mark.parametrize("victim", ["caller", "kubelet", "all"])
def test_faults_end_when_their_processes_are_killed(pods: DiskPods, victim: str):
    pods.start("a", "b")
    pods.shell("b", WRITE_BOTH)
    kubelet = psutil.Process(pods.cluster.actor("kubelet@w1")["pid"])
    command = [sys.executable, "-c", HOLDER, pods.cluster.data_dir]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline() == b"held\n"
        holder.kill()
    for process in {"caller": [], "kubelet": [kubelet], "all": [*kubelet.children(recursive=True), kubelet]}[victim]:
        with suppress(ProcessLookupError):
            os.kill(process.pid, signal.SIGKILL)
    eventually(lambda: not list(pods.cluster.data_dir.glob("nodes/w1/faults/*")), "the faults are reverted", 60)
    eventually(lambda: "synced" in pods.cluster.kubectl("exec", "b", "--", "ls", "/below"), "b runs again", 60)
    assert pods.shell("b", "cat /data/unsynced; echo new >/data/new") == ""
    assert time_synced_writes(pods, 40) < 15


def test_capacity_is_enforced_and_grows(pods: DiskPods):
    def fill_mib() -> int:
        return int(pods.shell("a", "dd if=/dev/zero of=/data/big bs=1M count=99; stat -c %s /data/big")) >> 20

    def status() -> dict:
        return pods.cluster.get("pvc", "a")["status"]

    pods.start("a")
    pods.shell("a", WRITE_BOTH)
    assert 24 < fill_mib() < 32
    pods.cluster.kubectl("patch", "pvc", "a", "-p", '{"spec": {"resources": {"requests": {"storage": "64Mi"}}}}')
    eventually(lambda: "FileSystemResizePending" in str(status()) or "64Mi" in str(status()), "the node has tried")
    if status()["capacity"] == {"storage": "32Mi"}:  # without CAP_SYS_RESOURCE
        pods.cluster.kubectl("delete", "pod", "a")
        pods.start("a", claim="a")
    eventually(lambda: status()["capacity"] == {"storage": "64Mi"}, "the claim has its new size")
    assert "FileSystemResizePending" not in str(status())
    assert 54 < fill_mib() < 64
    assert pods.shell("a", "ls /data; cat /below/synced").split() == ["below", "big", "unsynced", "synced"]


def test_a_missing_image_is_replaced_only_if_the_loss_is_accepted(pods: DiskPods):
    pods.start("a")
    pods.shell("a", WRITE_BOTH)
    pods.cluster.kubectl("delete", "pod", "a")
    pods.image("a").unlink()
    pods.create("a", claim="a")
    eventually(lambda: f"{pods.image('a')} does not exist" in str(pods.cluster.get("events")), "the Pod says why")
    assert pods.cluster.get("pod", "a")["status"]["phase"] == "Pending"
    pods.cluster.kubectl("annotate", "pvc", "a", "volumes.kubus.dev/accept-data-loss=true")
    pods.wait("a")
    assert pods.shell("a", READ_BOTH) == ""


def test_a_run_cuts_the_power_of_a_node_only_for_pods_with_a_disk(pods: DiskPods):
    pods.start("a")
    pods.start("directory", storage_class="standard")
    pods.start("once", restartPolicy="Never")
    run = ("chaos", "--seed", "1", "--duration", "1", "--faults", "node-power-loss", "--pods")
    assert "StorageClass virtual-disk" in pods.cluster.kubus(*run, "name=directory", status=None).stderr
    pods.cluster.kubus(*run, "name=a")
    pods.wait("a", "directory")
    assert pods.cluster.get("pod", "directory")["status"]["containerStatuses"][0]["restartCount"] == 1
    assert pods.cluster.get("pod", "once")["status"]["phase"] == "Failed"
