"""The life of local volumes: the real controllers and the kubelets' real stores, with a faulty API and bus."""

import shutil
from pathlib import Path
from typing import Any

import pytest

from kubus.actors.controller_manager.control_loop.actions import Batch, Create
from kubus.actors.controller_manager.volumes.local_volumes import lifecycle, migration
from kubus.actors.controller_manager.volumes.local_volumes.controller import LocalVolumeController
from kubus.actors.controller_manager.volumes.persistent_volume.controller import (
    PersistentVolumeBinder,
    PvcProtectionController,
    PvProtectionController,
)
from kubus.actors.controller_manager.volumes.persistent_volume.provisioner import reconcile_classes
from kubus.actors.kubelet.messages import VOLUME_IN_USE, CreateDiskRequest
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.volumes import store_requests
from kubus.actors.kubelet.volumes.store import VolumeStore
from kubus.api.machine.volume_store import list_volumes
from kubus.api.objects import local_volumes as local
from kubus.api.objects.default_classes import DEFAULT_STORAGE_CLASS_ANNOTATION as IS_DEFAULT
from kubus.api.objects.local_volumes import SIMULATED_STORE, STORE_LABEL
from kubus.api.objects.node_selector import matches_selector
from kubus.bus import RemoteError, Request, Unavailable
from tests.actors.controller_manager.objects import reference, replica_set
from tests.actors.controller_manager.simulation import Simulation

Object = dict[str, Any]

CLAIMS, VOLUMES = "persistentvolumeclaims", "persistentvolumes"
SELECTED_NODE = "volume.kubernetes.io/selected-node"
CONTROLLERS = [PersistentVolumeBinder, PvcProtectionController, PvProtectionController, LocalVolumeController]
FAULTS = {"conflict": 0.1, "lost_request": 0.1, "lost_answer": 0.1, "crash": 0.05}
STARTED = {"phase": "Running", "conditions": [{"type": "Ready"}], "containerStatuses": [{"containerID": "c://1"}]}


class Cluster:
    """One claim, `data`, on the machines of the nodes w1 and w2."""

    def __init__(self, seed: int, root: Path):
        self.simulation = Simulation(seed, CONTROLLERS, **FAULTS)
        self.simulation.kubelets = self
        self.world, self.root = self.simulation.world, root
        self.stores: dict[str, VolumeStore] = {}
        self.down: set[str] = set()
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        claim = self.world.put(CLAIMS, {"metadata": {"name": "data", "namespace": "default"}, "spec": spec})
        self.name = f"pvc-{claim['metadata']['uid']}"

    async def request(self, node: str, request: Any) -> Any:
        assert isinstance(request, Request)
        if node in self.down:
            raise Unavailable(f"{node} is down")
        self.world.faults.before()
        store = self.stores[node]
        if request.method == "kubelet.delete_volume":  # the handler needs an event loop, and the simulation has none
            assert request.store in store.ids()
            reply = store.delete(request.name, Path(request.former) if request.former else None)
        else:
            verb = request.method.removeprefix("kubelet.").removesuffix("_volume")
            reply = await getattr(store_requests.VolumeStoreHandlers(store), verb)(request, None)
        self.world.faults.after()
        return reply

    def start(self, node: str, machine: str = "") -> None:
        """Start a kubelet of this release."""
        store = self.stores[node] = VolumeStore(KubeletPaths(self.root / (machine or node) / "nodes" / node))
        store.record_whether_node_was_upgraded()
        self.register(node, store.labels())

    def start_earlier_release(self, *nodes: str) -> None:
        for node in nodes:
            (self.root / node / "nodes" / node / "logs").mkdir(parents=True)
            self.register(node, {})

    def register(self, node: str, labels: dict[str, str], runtime: str = "containerd") -> None:
        if node in self.world.objects["nodes"]:
            self.remove("nodes", node)
        info = {"kubeletVersion": "v1.36.0+kubus", "containerRuntimeVersion": f"{runtime}://1"}
        self.world.put("nodes", {"metadata": {"name": node, "labels": labels}, "status": {"nodeInfo": info}})
        self.set_ready(node, True)

    def set_ready(self, node: str, is_ready: bool) -> None:
        self.down = self.down - {node} if is_ready else self.down | {node}
        self.world.edit(
            "nodes", node, {"status": {"conditions": [{"type": "Ready", "status": str(is_ready)}]}}, "status"
        )

    def provision_as_earlier_release(self) -> Path:
        """Create the PersistentVolume, and return its path, which is outside the workers' data directories."""
        path, claim = self.root / "m1/volumes" / self.name, self.claim["metadata"]
        spec = {
            "capacity": {"storage": "1Gi"},
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": "standard",
            "persistentVolumeReclaimPolicy": "Delete",
            "hostPath": {"path": str(path), "type": "DirectoryOrCreate"},
            "claimRef": {key: claim[key] for key in ("namespace", "name", "uid")},
        }
        self.world.edit(CLAIMS, "default/data", {"spec": {"storageClassName": "standard"}})
        metadata = {"name": self.name, "annotations": {local.PROVISIONED_BY: local.PROVISIONER}}
        self.world.put(VOLUMES, {"metadata": metadata, "spec": spec})
        return path

    def add_pod(self, node: str, *, has_started: bool = True, **metadata: Any) -> None:
        volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]
        spec = {"nodeName": node, "volumes": volumes, "containers": [{"name": "c", "image": "c"}]}
        status = STARTED if has_started else {"phase": "Pending", "conditions": [{"type": "PodScheduled"}]}
        metadata = {"name": f"on-{node}", "namespace": "default", **metadata}
        self.world.put("pods", {"metadata": metadata, "spec": spec, "status": status})

    def annotate(self, key: str, value: str) -> None:
        self.world.edit(CLAIMS, "default/data", {"metadata": {"annotations": {key: value}}})
        self.run()

    def remove(self, resource: str, key: str) -> None:
        self.world.remove(resource, self.world.objects[resource][key], graceful=False)

    def run(self) -> None:
        """Run until only the periodic search for a missing directory is left."""
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(migration, "RequeueAfter", lambda delay_s, pace=None: Batch(()))
            self.simulation.run()

    def directory(self, machine: str) -> Path:
        return self.root / machine / "volumes" / self.name

    @property
    def claim(self) -> Object:
        return self.world.objects[CLAIMS]["default/data"]

    @property
    def volume(self) -> Object:
        return self.world.objects[VOLUMES][self.name]

    @property
    def reachable_from(self) -> list[str]:
        """The nodes that the volume's affinity selects."""
        required = self.volume["spec"]["nodeAffinity"]["required"]
        return sorted(name for name, node in self.world.objects["nodes"].items() if matches_selector(required, node))

    def events(self, reason: str) -> str:
        return "\n".join(message for _, found, message in self.simulation.recorder.events if found == reason)


def write(directory: Path, text: str) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "file").write_text(text)


@pytest.fixture(params=range(3))
def cluster(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Cluster:
    async def without_thread(function: Any, *arguments: Any) -> Any:
        return function(*arguments)

    monkeypatch.setattr(store_requests, "_run_store_operation", without_thread)
    monkeypatch.setattr("os.fsync", lambda descriptor: None)
    return Cluster(request.param, tmp_path)


@pytest.fixture
def placed(cluster: Cluster) -> Cluster:
    """The volume is on w1 and has data; no Pod uses it."""
    cluster.start("w1")
    cluster.start("w2")
    cluster.add_pod("w1", has_started=False)
    cluster.run()
    (cluster.directory("w1") / "file").write_text("data")
    cluster.remove("pods", "default/on-w1")
    return cluster


def test_a_claim_binds_without_a_pod_and_is_placed_with_the_first_one(cluster: Cluster) -> None:
    for node, machine in (("w1", "a"), ("w2", "b"), ("w3", "b")):
        cluster.start(node, machine)
    cluster.run()
    assert cluster.claim["status"]["phase"] == "Bound"
    assert local.fixed_affinity(cluster.volume) is None
    cluster.add_pod("w2", has_started=False)
    cluster.run()
    assert cluster.reachable_from == ["w2", "w3"]
    assert [(each.name, each.claim) for each in list_volumes(cluster.root / "b")] == [(cluster.name, "default/data")]
    assert list_volumes(cluster.root / "a") == []


def test_the_scheduler_must_choose_again_if_the_selected_node_cannot_create_the_volume(cluster: Cluster) -> None:
    cluster.start("w1")
    cluster.down.add("w1")
    cluster.annotate(SELECTED_NODE, "w1")
    assert SELECTED_NODE not in cluster.claim["metadata"]["annotations"]
    assert local.is_unused(cluster.volume)
    assert "w1 is down" in cluster.events("ProvisioningFailed")


def test_a_deleted_directory_is_recreated_only_when_the_user_accepts_the_loss(placed: Cluster) -> None:
    shutil.rmtree(placed.directory("w1"))
    placed.add_pod("w1", has_started=False)
    placed.run()
    assert not placed.directory("w1").exists()
    placed.annotate(local.ACCEPT_DATA_LOSS, "true")
    assert placed.directory("w1").is_dir()
    assert local.ACCEPT_DATA_LOSS not in placed.claim["metadata"]["annotations"]


def test_a_replaced_machine_is_reported_and_the_claim_can_start_again_elsewhere(placed: Cluster) -> None:
    placed.add_pod("w1")
    placed.world.edit("pods", "default/on-w1", {"status": {"phase": "Succeeded"}}, "status")
    shutil.rmtree(placed.root / "w1")
    placed.start("w1")
    placed.run()
    assert placed.reachable_from == []
    assert "last seen on node w1" in placed.events("VolumeMissing")
    placed.annotate(local.ACCEPT_DATA_LOSS, "true")
    assert local.ACCEPT_DATA_LOSS not in placed.claim["metadata"]["annotations"]
    placed.add_pod("w2", has_started=False)
    placed.run()
    assert (placed.claim["status"]["phase"], placed.reachable_from) == ("Bound", ["w2"])


def test_accepting_a_loss_changes_nothing_while_the_data_may_exist(placed: Cluster) -> None:
    uid = placed.volume["metadata"]["uid"]
    placed.set_ready("w1", False)
    placed.annotate(local.ACCEPT_DATA_LOSS, "true")
    assert "kubectl delete node w1" in placed.events("VolumeUnreachable")
    placed.set_ready("w1", True)
    placed.run()
    assert local.ACCEPT_DATA_LOSS not in placed.claim["metadata"]["annotations"]
    assert (placed.volume["metadata"]["uid"], (placed.directory("w1") / "file").read_text()) == (uid, "data")


def test_a_store_on_two_machines_confines_the_pods_to_the_first(placed: Cluster) -> None:
    shutil.copytree(placed.root / "w1/volumes", placed.root / "w2/volumes", dirs_exist_ok=True)
    placed.start("w2")
    placed.run()
    assert local.is_pinned_to_nodes(placed.volume) and local.last_seen_nodes(placed.volume) == ["w1"]
    placed.remove("nodes", "w1")
    placed.run()
    assert not local.is_pinned_to_nodes(placed.volume) and local.last_seen_nodes(placed.volume) == ["w2"]


@pytest.mark.parametrize("volume_first", [False, True])
def test_files_are_deleted_when_their_node_is_back(placed: Cluster, volume_first: bool) -> None:
    placed.set_ready("w1", False)
    if volume_first:
        placed.remove(VOLUMES, placed.name)
    placed.remove(CLAIMS, "default/data")
    placed.run()
    assert placed.volume["status"]["phase"] == "Released"
    placed.set_ready("w1", True)
    placed.run()
    assert placed.world.all(VOLUMES) == []
    assert list_volumes(placed.root / "w1") == []


def test_the_volume_of_a_lost_machine_can_be_deleted_by_hand(placed: Cluster) -> None:
    placed.remove("nodes", "w1")
    placed.remove(CLAIMS, "default/data")
    placed.run()
    assert f"kubectl delete pv {placed.name}" in placed.events("VolumeFailedDelete")
    placed.remove(VOLUMES, placed.name)
    placed.run()
    assert placed.world.all(VOLUMES) == []


def test_retain_keeps_the_files(placed: Cluster) -> None:
    placed.world.edit(VOLUMES, placed.name, {"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
    placed.remove(CLAIMS, "default/data")
    placed.run()
    placed.remove(VOLUMES, placed.name)
    placed.run()
    assert placed.world.all(VOLUMES) == []
    assert (placed.directory("w1") / "file").read_text() == "data"


def test_a_volume_of_simulated_nodes_is_reset_when_real_nodes_replace_them(cluster: Cluster) -> None:
    cluster.register("w1", {local.STORE_LABEL + local.SIMULATED_STORE: "true"}, "simulated")
    cluster.add_pod("w1")
    cluster.run()
    assert local.volume_store_id(cluster.volume) == local.SIMULATED_STORE
    cluster.start("w1")
    cluster.run()
    assert cluster.reachable_from == ["w1"] and cluster.directory("w1").is_dir()


# Volumes of an earlier release.


def test_migration_waits_for_all_kubelets_and_keeps_pods_where_they_ran(cluster: Cluster) -> None:
    cluster.start_earlier_release("w1", "w2")
    former = cluster.provision_as_earlier_release()
    write(former, "data")
    cluster.add_pod("w2")
    cluster.run()
    cluster.remove("pods", "default/on-w2")  # a drain
    cluster.start("w2")
    cluster.run()
    assert local.is_pinned_to_nodes(cluster.volume) and local.last_seen_nodes(cluster.volume) == ["w2"]
    cluster.start("w1")
    cluster.run()
    assert cluster.reachable_from == ["w2"]
    assert (cluster.directory("w2") / "file").read_text() == "data" and not former.exists()


def test_migration_prefers_data_to_an_empty_directory_and_reschedules_a_stranded_pod(cluster: Cluster) -> None:
    cluster.start_earlier_release("w1", "w2")
    cluster.provision_as_earlier_release()
    cluster.directory("w1").mkdir(parents=True)
    write(cluster.directory("w2"), "data")
    cluster.start("w1")
    cluster.start("w2")
    cluster.add_pod("w1", has_started=False, ownerReferences=[reference(replica_set("web", 1))])
    cluster.run()
    assert cluster.reachable_from == ["w2"]
    assert cluster.world.all("pods") == []


def test_the_user_chooses_between_copies_and_none_is_deleted(cluster: Cluster) -> None:
    cluster.start_earlier_release("w1", "w2")
    cluster.provision_as_earlier_release()
    for node in ("w1", "w2"):
        write(cluster.directory(node), node)
        cluster.start(node)
    cluster.add_pod("w2")
    cluster.annotate(local.USE_COPY, "w1:/etc")
    assert "w1:/etc is not one of the copies" in cluster.events("VolumeConflict")
    assert local.is_pinned_to_nodes(cluster.volume) and local.last_seen_nodes(cluster.volume) == ["w2"]
    cluster.annotate(local.USE_COPY, f"w1:{cluster.directory('w1')}")
    assert cluster.reachable_from == ["w1"]
    assert [(cluster.directory(node) / "file").read_text() for node in ("w1", "w2")] == ["w1", "w2"]


def test_a_volume_that_was_never_mounted_is_new(cluster: Cluster) -> None:
    cluster.start_earlier_release("w1")
    cluster.provision_as_earlier_release()
    cluster.start("w1")
    cluster.run()
    assert local.is_unused(cluster.volume)


@pytest.mark.parametrize("cause", ["restored", "disk not mounted", "node deleted", "directory deleted"])
def test_a_volume_that_may_have_had_data_is_missing(cluster: Cluster, cause: str) -> None:
    cluster.start_earlier_release("w1", "w2")
    former = cluster.provision_as_earlier_release()
    if cause == "directory deleted":
        cluster.add_pod("w2")
    cluster.run()
    if cause == "directory deleted":
        cluster.remove("pods", "default/on-w2")
        cluster.directory("w1").mkdir(parents=True)  # an empty stand-in
    if cause == "disk not mounted":
        (cluster.root / "w2/volumes").mkdir()
    if cause == "restored":
        write(former, "of the original cluster")
    cluster.start("w1", "second" if cause == "restored" else "")
    cluster.start("w2", "second" if cause == "restored" else "")
    if cause == "node deleted":
        cluster.remove("nodes", "w2")
    cluster.run()
    assert local.is_pinned_to_nodes(cluster.volume)
    assert "accept-data-loss=true" in cluster.events("VolumeMissing")
    cluster.annotate(local.ACCEPT_DATA_LOSS, "true")
    assert local.is_unused(cluster.volume)
    assert former.exists() == (cause == "restored")


def test_an_unmigrated_volume_is_left_alone_while_no_kubelet_is_reachable(cluster: Cluster) -> None:
    cluster.provision_as_earlier_release()
    cluster.world.put("nodes", {"metadata": {"name": "of-a-pool"}})
    cluster.run()
    assert local.is_pinned_to_nodes(cluster.volume)


def test_a_directory_that_the_user_restores_later_is_found(cluster: Cluster) -> None:
    cluster.provision_as_earlier_release()
    cluster.start("w1")

    def restore_later() -> None:
        if cluster.events("VolumeMissing") and cluster.simulation.clock.monotonic() > start_s + migration.RECHECK_S:
            write(cluster.directory("w1"), "restored")

    start_s, cluster.simulation.check = cluster.simulation.clock.monotonic(), restore_later
    cluster.simulation.run()
    assert cluster.reachable_from == ["w1"]


def test_a_pod_on_a_node_without_a_kubelet_does_not_wait_for_a_directory(cluster: Cluster) -> None:
    cluster.world.put("nodes", {"metadata": {"name": "w1"}})
    cluster.add_pod("w1", has_started=False)
    cluster.run()
    assert local.is_pinned_to_nodes(cluster.volume) and local.last_seen_nodes(cluster.volume) == ["w1"]
    cluster.start("w1")
    cluster.run()
    assert cluster.reachable_from == ["w1"] and cluster.directory("w1").is_dir()


def test_every_copy_of_an_unmigrated_volume_is_deleted(cluster: Cluster) -> None:
    cluster.start_earlier_release("w1", "w2")
    copies = [cluster.provision_as_earlier_release(), cluster.directory("w2")]
    for copy in copies:
        write(copy, "data")
    cluster.run()
    cluster.remove(CLAIMS, "default/data")
    cluster.run()
    assert cluster.volume["status"]["phase"] == "Released"
    cluster.start("w1")
    cluster.start("w2")
    cluster.run()
    assert cluster.world.all(VOLUMES) == [] and not any(copy.exists() for copy in copies)


@pytest.mark.parametrize(
    ("before", "configured", "after"),
    [
        ("", "", "standard* virtual-disk"),
        ("", "virtual-disk", "standard virtual-disk*"),
        ("standard*", "", "standard* virtual-disk"),
        ("own* standard", "", "own* standard virtual-disk"),
        ("own", "", "own virtual-disk"),
        ("virtual-disk*", "", "virtual-disk*"),
        ("virtual-disk", "", "standard* virtual-disk"),
        ("standard virtual-disk*", "", "standard virtual-disk*"),
        ("standard* virtual-disk", "virtual-disk", "standard virtual-disk*"),
        ("standard virtual-disk*", "standard", "standard* virtual-disk"),
    ],
)
def test_only_the_config_changes_the_default_class(before: str, configured: str, after: str):
    marks = {word.rstrip("*"): {IS_DEFAULT: "true"} if "*" in word else {} for word in before.split()}
    stored = {"uid": "1", "resourceVersion": "1", "creationTimestamp": "2026-01-01T00:00:00Z"}
    classes = {name: {"metadata": {"name": name, "annotations": each, **stored}} for name, each in marks.items()}
    for action in reconcile_classes(classes, "Immediate", configured):
        metadata = (
            action.obj["metadata"] if isinstance(action, Create) else {"name": action.name, **action.patch["metadata"]}
        )
        marks[metadata["name"]] = metadata.get("annotations", {})
    assert [name + ("*" if marks[name].get(IS_DEFAULT) else "") for name in sorted(marks)] == after.split()


class DiskCluster(Cluster):
    image_bytes, can_grow = 0, True

    async def request(self, node: str, request: Any) -> None:
        self.world.faults.before()
        if not (isinstance(request, CreateDiskRequest) or self.can_grow):
            raise RemoteError("it is mounted", kind=VOLUME_IN_USE)
        self.image_bytes = request.capacity_bytes
        self.world.faults.after()

    def resize(self, size: str) -> None:
        self.world.edit(CLAIMS, "default/data", {"spec": {"resources": {"requests": {"storage": size}}}})
        self.run()

    @property
    def sizes(self) -> tuple[str, int]:
        return self.claim["status"]["capacity"]["storage"], self.image_bytes >> 30


@pytest.fixture(params=range(3))
def disks(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> DiskCluster:
    monkeypatch.setattr(lifecycle, "RequeueAfter", lambda delay_s: Batch(()))  # it would keep the simulation running
    disks = DiskCluster(request.param, tmp_path)
    disks.world.edit(CLAIMS, "default/data", {"spec": {"storageClassName": "virtual-disk"}})
    disks.run()
    return disks


def test_a_claim_reports_its_new_size_only_when_the_disk_has_grown(disks: DiskCluster):
    disks.start("w1")
    disks.resize("2Gi")
    disks.add_pod("w1")
    disks.run()
    assert disks.sizes == ("2Gi", 2)
    disks.can_grow = False
    disks.resize("3Gi")
    assert disks.sizes == ("2Gi", 2)
    assert [each["type"] for each in disks.claim["status"]["conditions"]] == ["FileSystemResizePending"]
    disks.can_grow = True
    disks.remove("pods", "default/on-w1")
    disks.run()
    assert disks.sizes == ("3Gi", 3)
    assert not disks.claim["status"].get("conditions")


def test_a_disk_of_a_simulated_node_grows_without_a_kubelet(disks: DiskCluster):
    disks.register("w1", {STORE_LABEL + SIMULATED_STORE: "true"})
    disks.add_pod("w1")
    disks.run()
    disks.resize("2Gi")
    assert disks.sizes == ("2Gi", 0)
