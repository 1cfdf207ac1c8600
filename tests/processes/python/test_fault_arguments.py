"""The fault that each method for faults of Pods asks for.

tests/containers/faults measures these faults in real containers.
"""

import contextlib

import pytest

import kubus
from kubus.actors.kubelet.faults import messages as kubelet
from kubus.chaos.faults import PodFault, PodSelection
from kubus.chaos.programs import disk_faults, pod_faults
from kubus.cluster.client import connection

PODS = PodSelection(("data",), "app=db", count=2)
PEERS = {"peers": "app=web", "peer_namespace": "front"}


@pytest.fixture
def inject(monkeypatch, tmp_path):
    """Calls a method, whose proof is the fault itself."""
    monkeypatch.setattr(connection, "open_run_dir", contextlib.nullcontext)
    for module in (pod_faults, disk_faults):
        monkeypatch.setattr(module, "hold", lambda cluster, fault, timeout_s: contextlib.nullcontext(fault))

    def inject(method: str, *arguments, **options) -> PodFault:
        with kubus.connect(tmp_path) as cluster:
            result = getattr(cluster, method)(*arguments, **options)
        return result if isinstance(result, PodFault) else result.enter_result

    return inject


@pytest.mark.parametrize(
    ("method", "options", "effect"),
    [
        ("partition", PEERS | {"direction": "from"}, kubelet.DropPackets()),
        ("lose_packets", PEERS | {"percent": 30}, kubelet.EmulateNetwork(loss_percent=30)),
        ("delay_packets", PEERS | {"delay_ms": 9, "jitter_ms": 4}, kubelet.EmulateNetwork(delay_ms=9, jitter_ms=4)),
        ("limit_bandwidth", PEERS | {"kbit_s": 64}, kubelet.LimitBandwidth(64_000)),
        ("partition", {"ports": 80, "direction": "to"}, kubelet.DropPackets(ports=(80,))),
        ("lose_packets", {"percent": 1, "ports": [7, 80]}, kubelet.EmulateNetwork(loss_percent=1, ports=(7, 80))),
        ("delay_packets", {"delay_ms": 9, "ports": 80}, kubelet.EmulateNetwork(delay_ms=9, ports=(80,))),
        ("limit_bandwidth", {"kbit_s": 64, "ports": 80}, kubelet.LimitBandwidth(64_000, ports=(80,))),
        ("fail_dns", {"names": "web"}, kubelet.FailDns(patterns=("web",))),
        (
            "stress",
            {"cpus": 2, "memory": "1Mi", "containers": "c"},
            kubelet.Stress(cpu_workers=2, memory_bytes=2**20, containers=("c",)),
        ),
        ("pause_containers", {"containers": ["c", "d"]}, kubelet.PauseContainers(("c", "d"))),
        ("kill_containers", {"containers": "main"}, kubelet.KillContainers(("main",))),
        ("power_off", {}, kubelet.PowerLoss()),
        ("power_loss", {}, kubelet.PowerLoss()),
        ("stall_disk", {"volumes": "wal"}, kubelet.StallDisk(volumes=("wal",))),
        ("fill_disk", {"volumes": "wal"}, kubelet.FillDisk(volumes=("wal",))),
        (
            "slow_disk",
            {"volumes": "wal", "iops": 20, "bytes_s": 2**20},
            kubelet.SlowDisk(volumes=("wal",), iops=20, bytes_s=2**20),
        ),
    ],
)
def test_every_argument_is_a_part_of_the_fault(inject, method, options, effect):
    peers = PodSelection(("front",), "app=web") if "peers" in options else None
    expected = PodFault(PODS, effect, peers=peers, direction=options.get("direction", "to"))
    assert inject(method, "app=db", namespace="data", count=2, **options) == expected


def test_peers_are_in_the_namespace_of_the_pods_by_default(inject):
    assert inject("partition", "app=db", "app=web", namespace="data").peers == PodSelection(("data",), "app=web")


@pytest.mark.parametrize("method", ["power_off", "power_loss"])
def test_a_power_loss_of_a_node_strikes_all_its_pods(inject, method):
    fault = inject(method, node="w2")
    assert (fault.pods.nodes, fault.pods.all_namespaces, fault.effect.whole_node) == (("w2",), True, True)
