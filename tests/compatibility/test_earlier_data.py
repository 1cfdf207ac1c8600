"""Data directories and snapshots of earlier releases open whole, volumes and encrypted Secrets included.

`earlier/COMMIT.tar.xz` is the data directory of a real cluster with a snapshot in it, written by that release through
the script `earlier/create`. `earlier/first.tar.xz` is a simulated cluster with more kinds of objects, written by commit
55727b9: `kubus up` with CONFIG, some objects, `kubus snapshot save`, `kubus down`.

Every fixture has a snapshot of format 2. From release 0.5.0 on, it also has a built image, and a snapshot of format 3
with the volume and that image. From 0.6.0 on, its node has private files, which the Pod writes through a hostPath.
From 0.7.0 on, a second node has the volumes of `earlier/canaries.yaml`, and `earlier/COMMIT-docker.snapshot.xz` is a
snapshot of the Docker provider. long_provider.py restores that snapshot, and upgrades a cluster of the provider.
From 0.8.0 on, the snapshot has format 4 with the nodes' files, and a Pod has a virtual disk. `COMMIT-chaos.tar.xz` has
the timelines of chaos runs against that cluster, and `COMMIT-docker.tar.xz` the files of a node in a container.
From 0.9.0 on, the timelines include a recording, that node has mount slots and a mount of the host, and
`COMMIT-image-cache.tar.xz` has an image cache.
From 1.0.0 on, `COMMIT-stock.tar.xz` has a cluster of the config `stock`, whose volume has the type `local`, and the
recording includes a fault of an actor.
From 1.1.0 on, `COMMIT-members.tar.xz` has the disks of three machines with a roster. 1.1.0 has no fixtures of Docker.

CI starts the first fixture of each format. The others have the marker `long`, and run in the gate.
"""

import base64
import json
import lzma
import shutil
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path

import msgspec
import pytest

from kubus.actors.state.snapshots.archive import MAGIC
from kubus.chaos.programs.replay import read_timeline
from kubus.cluster.backup import verification
from kubus.cluster.control_plane.roster import decode_roster
from kubus.cluster.control_plane.roster_store import read_copy
from kubus.cluster.provider import container_layer, mount_slots, record
from kubus.cluster.provider.layer_copy import Trees
from kubus.cluster.provider.volume_listing import list_user_data
from tests.actors.kubelet.containerd.images import private_registry
from tests.compatibility import earlier_image_cache, earlier_members
from tests.containers.faults.changing_masters import DEPLOYMENT
from tests.releases import COMMITS, current
from tests.support import installed
from tests.support.cluster import STARTUP_TIMEOUT_S, Cluster, undeclared_paths
from tests.support.hosts import booted
from tests.support.polling import eventually
from tests.support.real_tier import need_real
from tests.support.terminal import Terminal

pytestmark = pytest.mark.processes
registry_program = private_registry.program

ARCHIVE = Path(__file__).parent / "earlier" / "first.tar.xz"
SNAPSHOT, FULL_SNAPSHOT = "cluster.snapshot", "full.snapshot"
BUILT_IMAGE = "docker.io/library/built:1"
WITHOUT_HISTORY = {"55727b9", *(COMMITS[version] for version in ("0.1.0", "0.2.0", "0.3.0"))}
WITHOUT_IMAGES = {*WITHOUT_HISTORY, COMMITS["0.4.0"]}
WITHOUT_PRIVATE_FILES = {*WITHOUT_IMAGES, COMMITS["0.5.0"]}
WITHOUT_CANARIES = {*WITHOUT_PRIVATE_FILES, COMMITS["0.6.0"]}
WITHOUT_DISKS = {*WITHOUT_CANARIES, COMMITS["0.7.0"]}  # nor do their snapshots have the files of nodes
WITH_DISKS = [commit for commit in COMMITS.values() if commit not in WITHOUT_DISKS]
WITH_IMAGE_CACHE = [commit for commit in WITH_DISKS if commit != COMMITS["0.8.0"]]
WITH_STOCK = [commit for commit in WITH_IMAGE_CACHE if commit != COMMITS["0.9.0"]]
WITH_ROSTER = [commit for commit in WITH_STOCK if commit != COMMITS["1.0.0"]]
CANARY_DIRECTORIES = ("data/claimed", "var/lib/inline", "mnt/disks/local")  # on w2; a canary has its directory's name
PRIVATE_FILES = "nodes/w1/rootfs"
FIRST_OF_EACH_FORMAT = {
    "55727b9": SNAPSHOT,  # format 2
    COMMITS["0.1.0"]: SNAPSHOT,  # format 2 with encrypted Secrets
    COMMITS["0.5.0"]: FULL_SNAPSHOT,  # format 3; the data directory has images and the object history
    COMMITS["0.6.0"]: FULL_SNAPSHOT,  # private node files, which the snapshot lists as left out
    COMMITS["0.7.0"]: FULL_SNAPSHOT,  # nodes with namespaces, and static volumes in their files
    COMMITS["0.8.0"]: FULL_SNAPSHOT,  # format 4; virtual disks, chaos timelines, and links in a Docker container
    COMMITS["0.9.0"]: FULL_SNAPSHOT,  # the image cache, recordings, and mounts in a Docker container
}
REPLAY_OPTIONS = {
    "actors.json": ["--run-recorded-probe"],
    "manifest.json": [],
    "workload.json": ["--workload", f"{ARCHIVE.with_name('disk_workload.py')}:workload"],
}
RECORDING = "recording.json"
CONFIG = """
name: old
apiserver:
  port: 0
nodes:
  m1:
    roles: [state, apiserver, scheduler, controller-manager]
  w1:
    roles: [kubelet]
    runtime: simulated
    count: 1
"""


def unpacked(directory: Path, *names: str, archive: Path = ARCHIVE) -> None:
    content = lzma.decompress(archive.read_bytes())  # for tar that takes a program, which a new Debian has not
    subprocess.run(["tar", "-x", "-C", str(directory), *names], input=content, check=True)


@pytest.fixture(params=["data directory", "snapshot"])
def cluster(request) -> Iterator[Cluster]:
    cluster = Cluster(real=False, config=CONFIG)
    try:
        if request.param == "snapshot":
            unpacked(cluster.data_dir, SNAPSHOT)
            file = (cluster.data_dir / SNAPSHOT).rename(cluster.data_dir.with_suffix(".snapshot"))
            cluster.kubus("snapshot", "restore", str(file))
            file.unlink()
        else:
            unpacked(cluster.data_dir)
            (cluster.data_dir / SNAPSHOT).unlink()
        cluster.up()
        yield cluster
    finally:
        cluster.purge()
        cluster.forget()


def values(cluster: Cluster, name: str) -> dict[str, str]:
    data = cluster.get("-n", "shop", "secret", name)["data"]
    return {key: base64.b64decode(value).decode() for key, value in data.items()}


def test_all_objects_are_readable_and_can_be_encrypted(cluster: Cluster):
    assert values(cluster, "password") == {"user": "alice", "password": "correct horse"}
    assert cluster.get("-n", "shop", "configmap", "settings")["data"] == {"greeting": "hello, café"}
    assert cluster.get("-n", "shop", "service", "web")["spec"]["clusterIP"] == "10.96.180.84"
    assert cluster.get("-n", "shop", "carts.shop.example.com", "mine")["spec"] == {"items": 3}
    eventually(lambda: cluster.get("-n", "shop", "deployment", "web")["status"]["readyReplicas"] == 2, "its pods run")
    token = values(cluster, "shop-token")["token"]
    who = cluster.kubectl("auth", "whoami", "--kubeconfig=/dev/null", *server_of(cluster), f"--token={token}")
    assert "system:serviceaccount:shop:default" in who

    assert "written as plain text" in cluster.kubus("encryption", "status").stdout
    assert "2 objects rewritten" in cluster.kubus("encryption", "enable").stdout
    assert "written as k8s:enc:aesgcm:v1:" in cluster.kubus("encryption", "status").stdout
    cluster.kubus("kill", "apiserver@m1", "--signal", "KILL")
    eventually(lambda: values(cluster, "password")["password"] == "correct horse", "it can be read by the next one")


def server_of(cluster: Cluster) -> list[str]:
    server = cluster.kubectl("config", "view", "--minify", "-o", "jsonpath={.clusters[0].cluster.server}")
    return [f"--server={server}", f"--certificate-authority={cluster.data_dir / 'pki' / 'ca.crt'}"]


@pytest.fixture
def real() -> Iterator[Cluster]:
    need_real()
    cluster = Cluster(real=True)
    try:
        yield cluster
    finally:
        cluster.purge()
        cluster.forget()


def sources() -> Iterator[object]:
    for commit in ("55727b9", *COMMITS.values()):
        in_ci = ("data directory", FIRST_OF_EACH_FORMAT[commit]) if commit in FIRST_OF_EACH_FORMAT else ()
        for source in ("data directory", SNAPSHOT, *(() if commit in WITHOUT_IMAGES else [FULL_SNAPSHOT])):
            yield pytest.param(commit, source, marks=() if source in in_ci else pytest.mark.long)


def first_of_each_format(commits: Iterable[str]) -> list[object]:
    return [pytest.param(each, marks=() if each in FIRST_OF_EACH_FORMAT else pytest.mark.long) for each in commits]


def with_docker(commits: Iterable[str]) -> list[str]:
    return [commit for commit in commits if commit != COMMITS["1.1.0"]]


def names_files_of(printed: str, node: str, commit: str) -> bool:
    return (f"{node}:/var/lib/" if commit in WITH_DISKS else f"nodes/{node}/rootfs") in printed


def replays_of(commit: str) -> dict[str, list[str]]:
    return REPLAY_OPTIONS | ({RECORDING: REPLAY_OPTIONS["workload.json"]} if commit in WITH_IMAGE_CACHE else {})


def has_virtual_disk(real: Cluster) -> None:
    read = ("exec", "deployment/disk", "--", "sh", "-c", "cat /disk/canary; grep -c '^/dev/loop.* /disk ' /proc/mounts")
    eventually(lambda: real.kubectl(*read) == "on a virtual disk\n1\n", "the Pod has its virtual disk", 120)


@pytest.mark.real
@pytest.mark.timeout(300)
@pytest.mark.parametrize(("commit", "source"), list(sources()))
def test_a_pod_finds_its_volume_and_its_secret(real: Cluster, tmp_path: Path, commit, source):
    archive = ARCHIVE.with_name(f"{commit}.tar.xz")
    has_node_files = source == "data directory" or (source == FULL_SNAPSHOT and commit in WITH_DISKS)
    unpacked(real.data_dir, archive=archive)
    assert (b"k8s:enc:aesgcm" in (real.data_dir / SNAPSHOT).read_bytes()) == (commit != "55727b9")
    if source != "data directory":
        file = shutil.move(real.data_dir / source, tmp_path)
        file_format = int.from_bytes(Path(file).read_bytes()[len(MAGIC) :][:4], "little")
        assert file_format == (2 if source == SNAPSHOT else 4 if has_node_files else 3)
        assert verification.verify(Path(file)).problems == []
        assert set(undeclared_paths(real.data_dir)) <= {SNAPSHOT, FULL_SNAPSHOT}
        real.purge()
        assert not real.data_dir.exists(), "a directory that this release never started can be purged"
        printed = real.kubus("snapshot", "restore", file).stdout
    if source == SNAPSHOT:
        assert "Not restored: the data of these volumes" in printed and "(claim default/data)" in printed
        unpacked(real.data_dir, "./volumes", archive=archive)  # as docs/guides/backup.md advises for such a snapshot

    real.kubus("up", "--detach", limit_s=STARTUP_TIMEOUT_S)

    logs = ("logs", "deployment/db")
    eventually(lambda: real.kubectl(*logs) == "correct horse start start\n", "the Pod appends to its old data", 120)
    assert "Other hosts can reach Services" in real.kubus("status", status=None).stdout
    (starts,) = real.data_dir.glob("volumes/pvc-*/starts")
    assert starts.read_text() == "start\nstart\n"
    if commit not in WITHOUT_PRIVATE_FILES:
        private_starts = (real.data_dir / PRIVATE_FILES / "var/lib/kubus-earlier/starts").read_text().split()
        if has_node_files:
            assert private_starts == ["start", "start"]
        else:
            assert private_starts == ["start"] and names_files_of(printed, "w1", commit)
    if commit not in WITHOUT_CANARIES:
        read = ("exec", "deployment/canaries-w2", "--", "sh", "-c", "cat /canaries/*/canary")
        if not has_node_files:
            assert names_files_of(printed, "w2", commit)
            eventually(lambda: '-w2" is missing' in real.kubectl("get", "events"), "the Pod waits for its data", 120)
            unpacked(real.data_dir, *(f"./nodes/w2/rootfs/{name}" for name in CANARY_DIRECTORIES), archive=archive)
        eventually(lambda: real.kubectl(*read) == "claimed\ninline\nlocal\n", "the Pod has its canaries", 120)
    if commit in WITH_DISKS:
        has_virtual_disk(real)
    if source == "data directory" and commit not in WITHOUT_HISTORY:
        history = real.kubus("history", "secret/password", "--show-secrets").stdout
        assert "created by kubernetes-admin" in history and base64.b64encode(b"correct horse").decode() in history
    if source != SNAPSHOT and commit not in WITHOUT_IMAGES:
        check = f"FROM kubus.local/toolbox\nCOPY --from={BUILT_IMAGE} /greeting /\nRUN grep -x hello /greeting\n"
        (tmp_path / "Dockerfile").write_text(check)
        real.kubus("image", "build", str(tmp_path), "check:1")


@pytest.mark.real
@pytest.mark.timeout(300)
@pytest.mark.parametrize("source", ["data directory", pytest.param(FULL_SNAPSHOT, marks=pytest.mark.long)])
@pytest.mark.parametrize("commit", [WITH_STOCK[0], *first_of_each_format(WITH_STOCK[1:])])
def test_a_pod_finds_its_volume_of_the_config_stock(real: Cluster, tmp_path: Path, commit: str, source: str):
    unpacked(real.data_dir, archive=ARCHIVE.with_name(f"{commit}-stock.tar.xz"))
    if source == FULL_SNAPSHOT:
        file = shutil.move(real.data_dir / source, tmp_path)
        real.purge()
        real.kubus("snapshot", "restore", file)

    real.kubus("up", "--detach", limit_s=STARTUP_TIMEOUT_S)

    read = ("exec", "db", "--", "cat", "/data/canary")
    eventually(lambda: real.kubectl(*read) == "on a local volume\n", "the Pod has its data", 120)
    (volume,) = real.get("persistentvolumes")["items"]
    assert "local" in volume["spec"] and volume["status"]["phase"] == "Bound"


@pytest.mark.parametrize("commit", first_of_each_format(["55727b9", *COMMITS.values()]))
def test_a_stopped_data_directory_is_saved_with_its_volumes_before_its_first_start(tmp_path: Path, commit: str):
    old, new, file = tmp_path / "old", tmp_path / "new", tmp_path / "file"
    old.mkdir()
    unpacked(old, archive=ARCHIVE.with_name(f"{commit}.tar.xz"))
    listing = "\n".join(list_user_data(old))
    assert "pvc-" in listing and ("w1:/var/lib/kubus-earlier" in listing) == (commit not in WITHOUT_PRIVATE_FILES)
    for words in (("save", file, "--volumes", "--data-dir", old), ("restore", file, "--data-dir", new)):
        done = subprocess.run(installed.command("snapshot", *map(str, words)), capture_output=True, text=True)
        assert (done.returncode, "6 B  (claim default/data)" in done.stdout) == (0, True), done.stderr
    assert [path.read_text() for path in new.glob("volumes/*/starts")] == ["start\n"]
    if commit not in WITHOUT_PRIVATE_FILES:
        assert (new / PRIVATE_FILES / "var/lib/kubus-earlier/starts").read_text() == "start\n"
    for name in () if commit in WITHOUT_CANARIES else CANARY_DIRECTORIES:
        assert (new / "nodes/w2/rootfs" / name / "canary").read_text() == f"{Path(name).name}\n"


@pytest.mark.parametrize("commit", with_docker(each for each in COMMITS.values() if each not in WITHOUT_CANARIES))
def test_a_snapshot_of_the_docker_provider_is_whole_and_names_what_it_lacks(tmp_path: Path, commit: str):
    file = tmp_path / "file"
    file.write_bytes(lzma.decompress(ARCHIVE.with_name(f"{commit}-docker.snapshot.xz").read_bytes()))
    printed = subprocess.check_output(installed.command("snapshot", "verify", str(file)), text=True)
    assert "12 B  (claim default/data)" in printed.partition("Not included")[0] and BUILT_IMAGE in printed
    included, _, omitted = printed.partition("cannot be recreated")
    assert ("w1:/  (all hostPath and local volumes)" in omitted) == (commit in WITHOUT_DISKS)
    assert ("w1:/var/lib/inline  7 B" in included) == (commit in WITH_DISKS)


@pytest.mark.parametrize("commit", with_docker(WITH_DISKS))
def test_the_files_of_a_docker_container_join_those_of_its_node(tmp_path: Path, commit: str):
    unpacked(tmp_path, archive=ARCHIVE.with_name(f"{commit}-docker.tar.xz"))
    recorded = record.load(tmp_path / "host")
    assert [machine.has_files_in_volume for machine in recorded.machines] == [True, True]
    trees = Trees(tmp_path / "volume/nodes/w1", tmp_path / "layer")
    for link in filter(Path.is_symlink, list(trees.container_root.rglob("*"))):  # to where the volume is now
        target = str(link.readlink()).replace(recorded.data_dir, str(tmp_path / "volume"))
        link.unlink()
        link.symlink_to(target)

    def run_program(*words: object, paths: Iterable[Path]) -> list[Path]:
        return [copy for path in paths for copy in trees.action(words[-1])(path)]

    changes = container_layer.user_changes((tmp_path / "diff").read_text().splitlines(), recorded)
    copies = container_layer.merge_with_node(run_program, trees.node_dir, *changes)
    assert list(map(str, copies)) == ["/unused", "/var/local/replaced-container/usr/bin/tool"]
    assert trees.in_node(copies[1]).read_text() == "installed\n"
    for name in (*CANARY_DIRECTORIES, "unused"):
        assert trees.in_node(Path("/", name, "canary")).read_text() == f"{Path(name).name}\n"
    assert "12 B  (claim default/data)" in "".join(list_user_data(tmp_path / "volume"))


@pytest.mark.parametrize("commit", with_docker(WITH_IMAGE_CACHE))
def test_the_mounts_of_a_docker_container_lead_to_its_files(tmp_path: Path, commit: str):
    unpacked(tmp_path, archive=ARCHIVE.with_name(f"{commit}-docker.tar.xz"))
    (mount,) = record.load(tmp_path / "host").requested.nodes["w1"].mounts
    assert (mount.host_path, mount.node_path, mount.read_only) == ("/usr/share/common-licenses", "/licenses", True)
    volume, layer = tmp_path / "volume", tmp_path / "layer"
    mount_slots.repair(volume)
    slots = mount_slots.Slots(volume / mount_slots.SOURCES, layer / mount_slots.DESTINATIONS.relative_to("/"))
    for name in ("data", "mnt", "var/lib/inline"):
        assert slots.has_source(slots.assigned()[layer / name], volume / PRIVATE_FILES / name)
    assert len(slots.assigned()) + len(slots.free()) == 40


@pytest.mark.parametrize("commit", WITH_DISKS)
def test_the_timelines_of_chaos_runs_are_read_without_loss(tmp_path: Path, commit: str):
    def is_part(recorded: object, now: object) -> bool:
        if isinstance(recorded, dict):
            return all(key in now and is_part(value, now[key]) for key, value in recorded.items())
        if isinstance(recorded, list):
            return len(recorded) == len(now) and all(map(is_part, recorded, now, strict=False))
        return recorded == now

    unpacked(tmp_path, archive=ARCHIVE.with_name(f"{commit}-chaos.tar.xz"))
    timelines = {name: read_timeline(tmp_path / name) for name in replays_of(commit)}
    for name, timeline in timelines.items():
        stored = json.loads((tmp_path / name).read_text())
        assert stored.pop("verdict")["outcome"] == "held" and timeline.result.passed
        stored.pop("kept_promise", None)  # like `verdict`, it repeats a part of `result`
        assert timeline.steps and is_part(stored, json.loads(timeline.json()))
    assert timelines["workload.json"].export_history() == (tmp_path / "workload.jsonl").read_text()


@pytest.mark.real
@pytest.mark.timeout(600)
@pytest.mark.parametrize("commit", first_of_each_format(WITH_DISKS))
def test_the_timelines_of_chaos_runs_are_replayed(real: Cluster, tmp_path: Path, commit: str):
    unpacked(real.data_dir, archive=ARCHIVE.with_name(f"{commit}.tar.xz"))
    unpacked(tmp_path, archive=ARCHIVE.with_name(f"{commit}-chaos.tar.xz"))
    real.kubus("up", "--detach", limit_s=STARTUP_TIMEOUT_S)
    for name, options in replays_of(commit).items():
        has_virtual_disk(real)
        real.kubectl("exec", "deployment/disk", "--", "rm", "-rf", "/disk/set")
        real.kubus("chaos", f"--replay={tmp_path / name}", *options, f"--timeline={tmp_path / 'again'}", limit_s=300)
        recorded, again = read_timeline(tmp_path / name), read_timeline(tmp_path / "again")
        assert again and again.steps == recorded.steps


@pytest.mark.real
@pytest.mark.timeout(300)
@pytest.mark.parametrize("commit", first_of_each_format(WITH_IMAGE_CACHE))
def test_an_image_cache_keeps_its_limit_and_saves_every_download(real, registry_program, tmp_path: Path, commit: str):
    unpacked(tmp_path, archive=earlier_image_cache.archive_of(commit))
    terminal = Terminal(real, tmp_path)
    listing = terminal.type("KUBUS_IMAGE_CACHE=$PWD/cache kubus image cache list")
    assert "of 1.0 GB" in listing and earlier_image_cache.IMAGE in listing
    assert earlier_image_cache.use_image(terminal, registry_program) == 0


@pytest.mark.parametrize("commit", WITH_ROSTER)
def test_a_roster_is_read_without_loss(tmp_path: Path, commit: str):
    unpacked(tmp_path, "w1", archive=earlier_members.archive_of(commit))
    stored = read_copy(tmp_path / "w1/kubus")
    roster = decode_roster(stored.data)
    members = {name: (master.node.address, master.is_removed) for name, master in roster.masters.items()}
    assert members == {"m1": ("10.77.0.1", True), "m2": ("10.77.0.2", False), "m3": ("10.77.0.3", False)}
    assert roster.masters["m1"].void_keys and msgspec.to_builtins(roster) == json.loads(stored.data)


@pytest.mark.long
@pytest.mark.real
@pytest.mark.timeout(600)
@pytest.mark.parametrize("commit", WITH_ROSTER)
def test_machines_find_the_members_of_their_roster(commit: str):
    need_real()
    with booted(earlier_members.MACHINES, current()) as hosts:
        m2, m3, w1 = (hosts[name] for name in earlier_members.REMAINING)
        unpacked(m2.disk.parent, archive=earlier_members.archive_of(commit))
        recorded = decode_roster(read_copy(w1.disk / "kubus").data)
        for master in (m2, m3):  # so that it has to come from the datastore
            (master.disk / "kubus/cache/roster").unlink()

        hosts.on_each(earlier_members.REMAINING, lambda host: host.run("kubus up --detach"))

        eventually(lambda: decode_roster(read_copy(m3.disk / "kubus").data) == recorded, "m3 has the roster", 60)
        m2.run("kubus kubeconfig -o admin.conf")
        assert w1.run("kubectl get secret password -o jsonpath={.data.password} | base64 -d") == "correct horse"
        w1.run("kubectl apply -f - && kubectl rollout status deployment/new", stdin=DEPLOYMENT.replace("NAME", "new"))
