"""The decisions of `kubus fork`: the copy's addresses, config and objects, and what it refuses."""

import shutil
from ipaddress import IPv4Network, ip_network
from pathlib import Path

import msgspec
import pytest

from kubus.api.config import ClusterConfig
from kubus.api.load_balancer import CONDITION
from kubus.api.machine.config_files import relocate
from kubus.api.objects.local_volumes import PROVISIONED_BY, PROVISIONER
from kubus.cluster.fork import addresses, fork_config, forking, marker, objects, sharing
from kubus.cluster.fork.addresses import AddressMap, NoFreeRangeError
from kubus.cluster.up.free_settings import PortAndCidrReservations
from kubus.cluster.up.plan import load_cluster
from kubus.cluster.up.records import write_config_records

pytestmark = pytest.mark.processes

MASTER = {"roles": ["state", "apiserver", "scheduler", "controller-manager"]}
WORKER = {"roles": ["kubelet", "proxy"]}
TARGET = Path("/clusters/copy")


def config_with(worker: dict | None = None, **sections) -> ClusterConfig:
    return msgspec.convert({"nodes": {"m1": MASTER, "w1": WORKER | (worker or {})}, **sections}, ClusterConfig)


def choose(config: ClusterConfig, *taken: str) -> AddressMap:
    return addresses.choose_networks(config, [ip_network(each) for each in taken], "seed", lambda networks: True)


MOVED = AddressMap(choose(config_with()).networks, -3000, ("10.211.0.0/24",))


def stored(prefix: bytes, name: str, **fields) -> dict[bytes, bytes]:
    namespace, _, own = name.rpartition("/")
    metadata = {"name": own, **({"namespace": namespace} if namespace else {}), **fields.pop("metadata", {})}
    return {prefix + name.encode(): msgspec.json.encode({"kind": "Thing", "metadata": metadata, **fields})}


def rewritten(values: dict[bytes, bytes]) -> dict:
    (value,) = objects.rewrite_objects(values, MOVED, TARGET).values()
    return msgspec.json.decode(value)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("10.96.3.7", "10.97.3.7"),
        ("10.244.1.0/24", "10.245.1.0/24"),
        ("10.244.0.0/16", "10.245.0.0/16"),
        ("10.244.0.0/14", "10.244.0.0/14"),
        ("192.0.2.1", "192.0.2.1"),
        ("fd00::1", "fd00::1"),
        ("web.example", "web.example"),
    ],
)
def test_an_address_keeps_its_offset(text: str, expected: str):
    assert MOVED.translate({"list": [text, 80]}) == {"list": [expected, 80]}


@pytest.mark.parametrize(
    "network",
    [
        {},
        {"pod_cidr": "10.128.0.0/10", "service_cidr": "10.96.0.0/12"},
        {"pod_cidr": "172.20.0.0/20", "service_cidr": "172.21.0.0/24", "node_cidr": "10.212.0.0/24"},
        {"pod_cidr": "10.244.0.0/16, fd00:10:244::/56", "service_cidr": "10.96.0.0/16,fd00:10:96::/112"},
    ],
)
def test_the_copy_gets_a_valid_config_with_free_networks_of_the_same_size(network: dict, tmp_path: Path):
    config = config_with(network=network)
    taken = ["10.245.0.0/16", "10.211.0.0/24"]
    moved = choose(config, *taken)
    write_config_records(tmp_path, fork_config.with_addresses(config, moved), ())
    copy = load_cluster(tmp_path / "cluster.json").value
    own, used = addresses.networks_of(copy), [*addresses.networks_of(config), *map(ip_network, taken)]
    assert [(a, b) for a in own for b in (*used, *own) if a is not b and a.version == b.version and a.overlaps(b)] == []
    assert all(old.prefixlen == new.prefixlen for old, new in moved.networks)


def test_addresses_in_the_config_move_with_their_networks():
    config = config_with(
        {"own_network": True, "address": "10.212.0.2", "kubelet": {"clusterDNS": ["10.96.0.53"]}},
        network={"node_cidr": "10.212.0.0/24", "bridge": "br0"},
        dns={"address": "10.96.0.53"},
    )
    copy = fork_config.with_addresses(config, choose(config))
    assert (copy.network.node_cidr, copy.nodes["w1"].address, copy.network.bridge) == (
        "10.212.1.0/24",
        "10.212.1.2",
        "",
    )
    assert [copy.dns.address] == copy.nodes["w1"].kubelet.cluster_dns == ["10.97.0.53"]


def test_a_reserved_network_is_skipped_and_a_full_machine_is_reported():
    moved = addresses.choose_networks(config_with(), [], "", lambda wanted: IPv4Network("10.245.0.0/16") not in wanted)
    assert moved.translate("10.244.0.1") == "10.246.0.1"
    with pytest.raises(NoFreeRangeError, match=r"network\.pod_cidr"):
        choose(config_with(), "10.0.0.0/8")


def test_each_copy_gets_other_node_ports():
    config, copies = config_with(), list[ClusterConfig]()
    with pytest.raises(NoFreeRangeError):
        while True:
            offset = addresses.choose_node_port_offset(config, copies, lambda ports: True)
            copies.append(fork_config.with_addresses(config, AddressMap(node_port_offset=offset)))
    ports = [port for each in (config, *copies) for port in addresses.node_port_range(each)]
    assert copies[0].network.node_ports == "27000-29767"
    assert len(ports) == len(set(ports)) and min(ports) >= addresses.LOWEST_NODE_PORT and max(ports) <= 65535


@pytest.mark.parametrize(
    ("config", "reason"),
    [
        (config_with({"address": "192.0.2.5"}), "several machines"),
        (config_with(pools={"cloud": {"node": WORKER, "hook": ["provision"]}}), "has a hook"),
        (config_with(state={"backend": "etcd"}), "external etcd"),
        (config_with({"runtime": "docker"}), "Docker"),
        (config_with({"containerd_socket": "/run/other.sock"}), "external containerd"),
    ],
)
def test_a_cluster_that_cannot_be_separated_is_refused(config: ClusterConfig, reason: str, tmp_path: Path):
    assert reason in fork_config.why_unsupported(config, tmp_path)


def test_the_copy_uses_no_file_in_the_original_and_writes_to_none(tmp_path: Path):
    source, target = tmp_path / "source", tmp_path / "deeper" / "target"
    apiserver = {
        "port": 0,
        "authorization": {"config_file": f"{source}/authorization.yaml"},
        "audit": {"policy_file": "../policy.yaml", "log_file": "/var/log/audit.log"},
    }
    snapshots = {"enabled": True, "directory": "/backups"}
    config = config_with({"runtime": "simulated"}, apiserver=apiserver, snapshots=snapshots, manifests=["/addons"])
    with PortAndCidrReservations() as reservations:
        copy = fork_config.config_for_copy(relocate(config, source, target), AddressMap(), target, reservations)
    assert copy.apiserver.authorization.config_file == f"{target}/authorization.yaml"
    assert (copy.apiserver.audit.policy_file, copy.apiserver.audit.log_file) == (f"{tmp_path}/policy.yaml", "")
    assert not copy.snapshots and not copy.manifests
    assert len(fork_config.config_warnings(config, source)) == 3


def test_a_service_gets_the_addresses_and_ports_of_the_copy():
    spec = {"clusterIPs": ["10.96.0.7"], "healthCheckNodePort": 30001, "ports": [{"port": 80, "nodePort": 30080}]}
    status = {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}, "conditions": [{"type": CONDITION, "message": ""}]}
    service = rewritten(stored(objects.SERVICES, "a/web", spec=spec | {"loadBalancerIP": "192.0.2.1"}, status=status))
    ports = [{"port": 80, "nodePort": 27080}]
    assert service["spec"] == {"clusterIPs": ["10.97.0.7"], "healthCheckNodePort": 27001, "ports": ports}
    assert service["status"] == {"loadBalancer": {}}


def test_allocations_move_and_routes_to_the_original_are_removed():
    values = stored(objects.IP_ADDRESSES, "10.96.0.7") | stored(objects.ENDPOINTS, "default/kubernetes")
    values |= {objects.NODE_PORT_ALLOCATIONS + b"30080": b"owner", objects.INGRESS_ROUTES_KEY: b"k8s:enc:"}
    expected = stored(objects.IP_ADDRESSES, "10.97.0.7") | {objects.NODE_PORT_ALLOCATIONS + b"27080": b"owner"}
    assert objects.rewrite_objects(values, MOVED, TARGET) == expected


def test_a_running_pod_is_not_ready_in_the_copy_and_a_finished_pod_is_unchanged():
    status = {"phase": "Running", "podIP": "10.244.0.2", "conditions": [{"type": "Ready", "status": "True"}]}
    stopped = {"phase": "Running", "conditions": [{"type": "Ready", "status": "False"}]}
    assert rewritten(stored(objects.PODS, "a/web", status=status))["status"] == stopped
    finished = status | {"phase": "Succeeded"}
    assert rewritten(stored(objects.PODS, "a/job", status=finished))["status"] == finished


def test_the_copy_cannot_delete_the_volumes_of_the_original():
    metadata = {"annotations": {PROVISIONED_BY: PROVISIONER}}
    local = stored(objects.PV_PREFIX, "pv", metadata=metadata, spec={"hostPath": {"path": "/original/volumes/pv"}})
    assert rewritten(local)["spec"]["hostPath"]["path"] == "/clusters/copy/volumes/pv"
    external = stored(objects.PV_PREFIX, "disk", spec={"csi": {}, "persistentVolumeReclaimPolicy": "Delete"})
    assert rewritten(external)["spec"]["persistentVolumeReclaimPolicy"] == "Retain"
    assert sharing.find_conflicts(local | external, config_with(), shares_network=False) == [
        "PersistentVolume disk has its data outside the data directory"
    ]


def test_a_simulated_copy_changes_only_readable_host_path_volumes():
    metadata = {"annotations": {PROVISIONED_BY: PROVISIONER}}
    values = stored(objects.PV_PREFIX, "pv", metadata=metadata, spec={"hostPath": {"path": "/original/volumes/pv"}})
    values |= stored(objects.PV_PREFIX, "disk", spec={"csi": {}}) | {objects.PV_PREFIX + b"secret": b"k8s:enc:"}
    (changed,) = objects.rewrite_host_path_volumes(values, TARGET).values()
    assert msgspec.json.decode(changed)["spec"]["hostPath"]["path"] == "/clusters/copy/volumes/pv"


@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_failed_fork_purges_only_its_own_copy(is_replaced: bool, tmp_path: Path, monkeypatch):
    target, purged = tmp_path / "copy", list[Path]()
    monkeypatch.setattr(forking, "_purge", purged.append)
    with pytest.raises(forking.ForkError, match="a step failed"), forking._unfinished_copy(target, print):
        if is_replaced:
            shutil.rmtree(target)
            (target / "pki").mkdir(parents=True)
        raise forking.ForkError("a step failed")
    assert purged == ([] if is_replaced else [target])


def test_no_new_cluster_starts_in_the_directory_of_a_running_fork(tmp_path: Path):
    with forking._unfinished_copy(tmp_path, print):
        assert "is in progress" in marker.why_cannot_start(tmp_path)
        write_config_records(tmp_path, config_with(), ())
        assert marker.why_cannot_start(tmp_path) == ""


def test_encrypted_objects_are_reported():
    with pytest.raises(objects.EncryptedObjectError, match="its services are encrypted"):
        objects.rewrite_objects({objects.SERVICES + b"a/web": b"k8s:enc:aesgcm"}, MOVED, TARGET)


def pod_with_host_path(name: str, path: str, phase: str = "Running", **mount) -> dict[bytes, bytes]:
    container = {"volumeMounts": [{"name": "host", **mount}]}
    spec = {"containers": [container], "volumes": [{"name": "host", "hostPath": {"path": path}}]}
    return stored(objects.PODS, name, spec=spec, status={"phase": phase})


def test_shared_resources_are_found():
    values = {
        **pod_with_host_path("a/writer", "/srv"),
        **pod_with_host_path("a/reader", "/srv", readOnly=True),
        **pod_with_host_path("a/finished", "/srv", "Succeeded"),
        **pod_with_host_path("a/driver", "/var/lib/kubelet/plugins"),
        **stored(objects.PODS, "a/port", spec={"nodeName": "w1", "containers": [{"ports": [{"hostPort": 80}]}]}),
        **stored(objects.PODS, "a/agent", spec={"nodeName": "w1", "hostNetwork": True, "containers": []}),
        **stored(objects.SERVICES, "a/web", spec={"externalIPs": ["192.0.2.9"]}),
        **stored(objects.SERVICES, "a/lb", spec={}, status={"loadBalancer": {"ingress": [{"ip": "192.0.2.8"}]}}),
        **stored(objects.SERVICE_CIDRS, "kubernetes", spec={"cidrs": ["10.96.0.0/16"]}),
        **stored(objects.SERVICE_CIDRS, "extra", spec={"cidrs": ["10.80.0.0/24"]}),
    }

    def names(config: ClusterConfig, *, shares_network: bool) -> set[str]:
        return {each.split()[1] for each in sharing.find_conflicts(values, config, shares_network=shares_network)}

    on_any_node = {"a/writer", "a/web", "a/lb", "extra"}
    assert names(config_with(), shares_network=True) == on_any_node | {"a/port"}
    assert [each.split()[1] for each in sharing.find_refused_pods(values, config_with())] == ["a/agent"]
    assert sharing.find_refused_pods(values, config_with({"own_network": True})) == []
    assert names(config_with({"own_network": True}), shares_network=True) == on_any_node
    assert names(config_with(), shares_network=False) == {"a/writer"}


@pytest.mark.parametrize(
    ("path", "is_shared"),
    [("/srv", False), ("/docs", False), ("/run/shared/a", True), ("/var/run", True), ("/dev/sdb", True), ("/", True)],
)
def test_a_private_node_shares_only_its_writable_mounts_and_the_kernel(path: str, is_shared: bool):
    mounts = [
        {"host_path": "/a", "node_path": "/var/run/shared"},
        {"host_path": "/b", "node_path": "/docs", "read_only": True},
    ]
    config = config_with({"mounts": mounts}, private_host_paths=True)
    values = pod_with_host_path("a/writer", path) | stored(objects.PV_PREFIX, "disk", spec={"local": {"path": path}})
    assert len(sharing.find_conflicts(values, config, shares_network=False)) == (2 if is_shared else 0)


def test_references_to_the_original_get_a_warning():
    hooks = [{"clientConfig": {"url": "https://hook.example"}}, {"clientConfig": {"service": {}}}]
    values = {
        **stored(objects.SERVICES, "a/db", spec={"clusterIP": "10.96.0.7"}),
        **stored(b"/registry/configmaps/", "a/app", data={"db": "postgres://10.96.0.7:5432"}),
        **stored(b"/registry/configmaps/", "a/other", data={"db": "10.96.0.70"}),
        **stored(sharing.WEBHOOK_CONFIGURATIONS[0], "policy", webhooks=hooks),
    }
    (warning,) = sharing.find_stale_addresses(values, objects.rewrite_objects(values, MOVED, TARGET), MOVED)
    assert "a/app contains 10.96.0.7" in warning and warning.endswith("10.97.0.7")
    assert sharing.find_external_webhooks(values) == [
        "both clusters call the admission webhook at https://hook.example"
    ]
