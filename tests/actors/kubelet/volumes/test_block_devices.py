"""When the kubelet formats, checks, mounts and expands the block device of a local PersistentVolume."""

import asyncio
import errno
import fcntl
import stat
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest
import structlog

from kubus.actors.kubelet.environment.pod_files import PodFiles
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.volumes.claims import PvcResolver
from kubus.actors.kubelet.volumes.csi.csi_volume import is_resize_pending
from kubus.actors.kubelet.volumes.volumes import VolumeError, Volumes
from kubus.api.objects.static_volumes import LOST_UNTIL, WRITTEN_ON
from kubus.node import block_devices
from kubus.node.block_devices import DeviceFileSystem
from kubus.runtime.system import deletion, mountinfo
from tests.actors.kubelet.volumes import static_objects

SIZE_BYTES = 4 << 20
EXT4 = (0, "DEVNAME=/dev/a\nTYPE=ext4\nUSAGE=filesystem\n", "")


class Machine:
    """A file in place of the device, and a record in place of the programs."""

    def __init__(self, directory):
        self.device, self.target = directory / "device", directory / "pod/volume"
        self.device.write_bytes(bytes(SIZE_BYTES))
        self.results = {"blkid": [(2, "", "")]}
        self.calls, self.missing, self.mounted, self.is_in_use = [], set(), set(), False

    def find_program(self, program):
        return None if program in self.missing else f"/sbin/{program}"

    def run(self, argv, **_):
        program = Path(argv[0]).name
        self.calls.append(" ".join(word for word in (program, *argv[1:]) if not word.startswith("/")))
        status, output, errors = (self.results.get(program) or [(0, "", "")]).pop(0)
        if program == "mount" and not status:
            self.mounted.add(Path(argv[2]))
        return subprocess.CompletedProcess(argv, status, output, errors)

    def mount(self, readonly=False, **fields):
        block_devices.mount(DeviceFileSystem(self.device, **fields), self.target, readonly, lambda: None)
        return self.calls[1:]

    def refusal(self, **arguments):
        with pytest.raises(OSError) as refused:
            self.mount(**arguments)
        assert [call for call in self.calls if not call.startswith("blkid")] == []
        assert not self.target.exists()
        return str(refused.value)


@pytest.fixture
def machine(tmp_path, monkeypatch):
    made = Machine(tmp_path)
    monkeypatch.setattr(block_devices.command, "find_program", made.find_program)
    monkeypatch.setattr(block_devices.subprocess, "run", made.run)
    monkeypatch.setattr(block_devices.mounting, "make_tree_readonly", lambda path: made.calls.append("read-only"))
    monkeypatch.setattr(deletion, "is_mount_point", made.mounted.__contains__)
    monkeypatch.setattr(block_devices, "_may_mount", lambda: True)
    monkeypatch.setattr(block_devices, "_is_in_use", lambda device: made.is_in_use)
    return made


@pytest.mark.parametrize("probe", [(2, "", ""), (0, "PART_ENTRY_SCHEME=gpt\nPART_ENTRY_NUMBER=1\n", "")])
def test_blank_device_or_partition_is_formatted_and_mounted_once(machine, probe):
    machine.results["blkid"] = [probe]
    expected = ["mkfs.ext4 -m0", "mount -n -t ext4 -o noatime,nodev -w"]
    assert machine.mount(options=("noatime", "nodev")) == expected
    assert machine.mount() == expected


@pytest.mark.parametrize(
    ("probe", "reason"),
    [
        ((8, "", ""), "signatures of several file systems"),
        ((2, "", "error: Input/output error"), "blkid failed: error: Input/output error"),
        ((4, "", ""), "blkid failed: exit status 4"),
        ((0, "PTTYPE=gpt\n", ""), "has a partition table (gpt)"),
        ((0, "TYPE=ext4\nUSAGE=filesystem\nPTTYPE=dos\n", ""), "has a partition table (dos)"),
        ((0, "TYPE=crypto_LUKS\nUSAGE=crypto\n", ""), "contains crypto_LUKS"),
        ((0, "TYPE=xfs\nUSAGE=filesystem\n", ""), "of type xfs, but the volume's fsType is ext4"),
    ],
)
def test_device_with_another_signature_or_an_unclear_probe_is_left_alone(machine, probe, reason):
    machine.results["blkid"] = [probe]
    assert reason in machine.refusal()


@pytest.mark.parametrize("offset", [0, (1 << 20) - 1, SIZE_BYTES - 1])
def test_data_without_a_signature_is_left_alone(machine, offset):
    machine.device.write_bytes(bytes(offset) + b"x" + bytes(SIZE_BYTES - offset - 1))
    assert "has data of an unknown format" in machine.refusal()


@pytest.mark.parametrize("program", ["blkid", "mkfs.ext4"])
def test_missing_program_is_named(machine, program):
    machine.missing.add(program)
    assert machine.refusal() == f"{program} is not installed on the node"


def test_blank_device_is_not_formatted_for_a_reader(machine):
    assert "the volume is read-only" in machine.refusal(readonly=True)


def test_blank_device_is_not_formatted_while_it_is_in_use(machine):
    machine.is_in_use = True
    assert "is in use" in machine.refusal()


def test_fs_type_cannot_name_another_program(machine):
    assert "is not the name of a file system" in machine.refusal(fs_type="ext4/../sh")


@pytest.mark.parametrize("is_partition", [False, True])
def test_device_is_not_probed_while_another_process_has_its_lock(machine, monkeypatch, tmp_path, is_partition):
    monkeypatch.setattr(block_devices, "LOCK_TIMEOUT_S", 0)
    if is_partition:  # udev locks the whole disk
        (tmp_path / "sys/sda/sda1").mkdir(parents=True)
        (tmp_path / "sys/sda/sda1/partition").touch()
        (tmp_path / "sys/0:0").symlink_to("sda/sda1")
        (tmp_path / "sda").touch()
        monkeypatch.setattr(block_devices, "SYS_BLOCK_DEVICES", tmp_path / "sys")
        monkeypatch.setattr(block_devices, "DEV", tmp_path)
    with (tmp_path / "sda" if is_partition else machine.device).open("rb") as other:
        fcntl.flock(other, fcntl.LOCK_EX)
        assert "is locked" in machine.refusal()
    assert machine.calls == []


@pytest.mark.parametrize(
    ("readonly", "is_in_use", "expected"),
    [
        (False, False, ["fsck -a", "mount -n -t ext4 -o defaults -w"]),
        (False, True, ["mount -n -t ext4 -o defaults -w"]),
        (True, False, ["mount -n -t ext4 -o defaults -r"]),
    ],
)
def test_file_system_is_checked_only_for_its_first_writer(machine, readonly, is_in_use, expected):
    machine.results, machine.is_in_use = {"blkid": [EXT4], "fsck": [(1, "corrected", "")]}, is_in_use
    assert machine.mount(readonly) == expected


def test_damaged_file_system_is_not_mounted(machine):
    machine.results = {"blkid": [EXT4], "fsck": [(4, "UNEXPECTED INCONSISTENCY", "")]}
    with pytest.raises(OSError, match="needs a manual repair with fsck: UNEXPECTED INCONSISTENCY"):
        machine.mount()
    assert not machine.mounted


def test_reader_shares_the_file_system_of_a_writer(machine):
    machine.results, machine.is_in_use = {"blkid": [EXT4], "mount": [(32, "", "busy")]}, True
    assert machine.mount(readonly=True)[1:] == ["mount -n -t ext4 -o defaults -w", "read-only"]


def test_mount_that_appears_during_the_removal_of_a_pod_keeps_its_files(tmp_path, monkeypatch):
    paths = KubeletPaths(tmp_path)
    (point := paths.volume("p1", "local-volume", "pv")).mkdir(parents=True)
    (point / "file").touch()
    volumes = Volumes(paths, lambda uid, name: None, structlog.get_logger())

    def busy(path):
        raise OSError(errno.EBUSY, "busy")

    with monkeypatch.context() as patch:
        patch.setattr(Path, "rmdir", busy)
        with pytest.raises(OSError, match="busy"):
            asyncio.run(volumes.remove("p1"))
    assert (point / "file").exists()
    asyncio.run(volumes.remove("p1"))
    assert not paths.pod("p1").exists()


class Api:
    """One local PersistentVolume, whose PVC waits for an expansion."""

    def __init__(self, directory, **local):
        self.path, self.patches = directory / "disk", []
        spec = {"local": {"path": str(self.path), **local}, "capacity": {"storage": "2Gi"}}
        spec |= {"claimRef": {"uid": "c1", "name": "data"}, "mountOptions": ["noatime, ro"]}
        self.volume = {"metadata": {"name": "pv", "uid": "v1"}, "spec": spec}
        status = {"capacity": {"storage": "1Gi"}, "allocatedResourceStatuses": {"storage": "NodeResizePending"}}
        metadata = {"name": "data", "namespace": "shop", "uid": "c1"}
        self.claim = {"metadata": metadata, "spec": {"volumeName": "pv"}, "status": {"phase": "Bound", **status}}
        self.resolver = PvcResolver(self, lambda *key: self.claim, lambda: None, list, print, KubeletPaths(directory))

    async def get(self, kind, name):
        return self.volume

    async def patch(self, kind, name, patch, namespace, subresource):
        self.patches.append(patch["status"]["capacity"])

    def locate(self):
        asyncio.run(self.resolver.resolve(static_objects.pod()))
        return self.resolver.location("p1", "data")


def test_device_that_appears_later_is_mounted_in_the_pod_directory(tmp_path, monkeypatch):
    monkeypatch.setattr("stat.S_ISBLK", stat.S_ISREG)
    api = Api(tmp_path, fsType="xfs")
    assert api.locate().device is None
    api.path.touch()
    found = api.locate()
    assert found.device == DeviceFileSystem(api.path, "xfs", ("noatime", "ro"))
    assert (found.path, found.readonly) == (tmp_path / "pods/p1/volumes/kubernetes.io~local-volume/pv", True)


def test_claim_of_a_directory_gets_the_new_capacity(tmp_path):
    api = Api(tmp_path)
    assert is_resize_pending(api.claim)
    asyncio.run(api.resolver.expand(api.locate(), api.claim))
    assert api.patches == [{"storage": "2Gi"}]


def test_claim_keeps_its_capacity_if_the_file_system_does_not_grow(tmp_path, monkeypatch):
    monkeypatch.setattr("stat.S_ISBLK", stat.S_ISREG)
    api = Api(tmp_path, fsType="btrfs")
    api.path.touch()
    with pytest.raises(OSError, match="cannot expand a file system of type btrfs"):
        asyncio.run(api.resolver.expand(api.locate(), api.claim))
    assert api.patches == []


class Kubelet:
    """Mounts the volume of `Api`, which is on the device of `Machine`, and records the Events."""

    def __init__(self, directory, machine):
        self.api, self.events = Api(directory), []
        self.api.path.symlink_to(machine.device)
        self.volume = self.api.volume
        self.volume["spec"]["mountOptions"] = []
        unused = dict.fromkeys(("objects", "tokens", "domain", "host_ips", "allocatable", "driver", "csi"))
        self.files = PodFiles(
            KubeletPaths(directory),
            claims=self.api.resolver,
            services=SimpleNamespace(add_index=lambda *_: None),
            node_devices=None,
            log=structlog.get_logger(),
            record_event=lambda pod, *event: self.events.append(event),
            **unused,
        )

    def mount(self, pod=None):
        async def attempt(pod):
            await self.api.resolver.resolve(pod)
            await self.files._mount_block_devices(pod)

        asyncio.run(attempt(pod or static_objects.pod()))


@pytest.fixture
def kubelet(tmp_path, machine, monkeypatch):
    monkeypatch.setattr("stat.S_ISBLK", stat.S_ISREG)
    return Kubelet(tmp_path, machine)


def test_failed_mount_names_its_options(kubelet, machine):
    kubelet.volume["spec"]["mountOptions"] = ["nodev", "noatme"]
    machine.results["mount"] = [(32, "", "bad option")]
    with pytest.raises(VolumeError, match="mount failed with fsType ext4 and options nodev,noatme: bad option"):
        kubelet.mount()


def test_volume_is_read_again_until_its_device_is_mounted(kubelet, machine):
    spec = kubelet.volume["spec"]
    machine.results = {"blkid": [EXT4, EXT4], "mount": [(32, "", "bad option")]}
    spec["mountOptions"] = ["noatme"]
    with pytest.raises(VolumeError, match="bad option"):
        kubelet.mount()
    spec["mountOptions"], spec["local"]["fsType"] = ["noatime"], "xfs"
    with pytest.raises(VolumeError, match="the volume's fsType is xfs"):
        kubelet.mount()
    spec["local"]["fsType"] = "ext4"
    kubelet.mount()
    assert machine.calls[-1] == "mount -n -t ext4 -o noatime -w"
    spec["mountOptions"] = ["ro"]
    assert not kubelet.api.locate().readonly


def test_pod_keeps_a_read_write_once_pod_claim_between_attempts(kubelet):
    kubelet.api.claim["spec"]["accessModes"] = ["ReadWriteOncePod"]
    first = kubelet.api.locate()
    older = static_objects.pod()
    older["metadata"]["uid"] = "p0"
    kubelet.api.resolver._others = lambda: [older]
    assert kubelet.api.locate() == first


@pytest.mark.parametrize("is_in_dev", [False, True])
@pytest.mark.parametrize(("written_on", "container_id"), [("w1", ""), ("", "containerd://1")])
def test_blank_device_of_a_written_volume_waits_until_the_loss_is_accepted(
    kubelet, machine, monkeypatch, is_in_dev, written_on, container_id
):
    if is_in_dev:
        kubelet.volume["spec"]["local"]["path"] = "/dev/disk/by-id/replaced"
        monkeypatch.setattr(kubelet.api.resolver._static_data, "block_device", lambda path: machine.device)
    pod = static_objects.pod(container_id)
    machine.results["blkid"] *= 2
    kubelet.volume["metadata"]["annotations"] = {WRITTEN_ON: written_on}
    with pytest.raises(VolumeError, match=r"is missing: it was written on node .* is blank.*accept-data-loss=true"):
        kubelet.mount(pod)
    assert (machine.calls, kubelet.events) == (["blkid -p -o export"], [])
    kubelet.volume["metadata"]["annotations"] = {LOST_UNTIL: static_objects.START}
    kubelet.mount(pod)
    assert machine.calls[-2:] == ["mkfs.ext4 -m0", "mount -n -t ext4 -o defaults -w"]


def test_written_volume_is_mounted_if_it_has_its_file_system(kubelet, machine):
    kubelet.volume["metadata"]["annotations"], machine.results["blkid"] = {WRITTEN_ON: "w1"}, [EXT4]
    kubelet.mount()
    assert (len(machine.mounted), kubelet.events) == (1, [])


def test_formatting_is_retried_after_a_failure_and_is_an_event_even_if_the_mount_fails(kubelet, machine):
    machine.results = {"blkid": [(2, "", "")] * 2, "mkfs.ext4": [(1, "", "")], "mount": [(32, "", "")]}
    with pytest.raises(VolumeError, match=r"mkfs\.ext4 failed"):
        kubelet.mount()
    assert kubelet.events == []
    with pytest.raises(VolumeError, match="mount failed"):
        kubelet.mount()
    message = f'Formatted the blank device {kubelet.api.path} of volume "pv" as ext4'
    assert kubelet.events == [("Normal", "VolumeFormatted", message)]


@pytest.mark.parametrize(
    ("flags", "message"),
    [("ro", "another Pod or program has the file system on .* mounted read-only"), ("rw", "mount failed .*: refused")],
)
def test_writer_is_told_if_the_file_system_is_mounted_read_only(machine, tmp_path, monkeypatch, flags, message):
    table = f"8 1 7:1 / /other ro - ext4 /dev/b ro\n9 1 0:0 / /reader ro - ext4 /dev/a {flags},errors=remount-ro\n"
    (tmp_path / "mountinfo").write_text(table)
    monkeypatch.setattr(mountinfo, "OWN_TABLE", tmp_path / "mountinfo")
    machine.results, machine.is_in_use = {"blkid": [EXT4], "mount": [(32, "", "refused")]}, True
    with pytest.raises(OSError, match=message):
        machine.mount()
