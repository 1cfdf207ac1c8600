"""The restrictions of a process that has dropped its privileges. These tests need root."""

import errno
import json
import os
import struct
import sys
import traceback
from pathlib import Path

import pytest

from kubus.runtime.forkserver import path_access, syscall_filter
from kubus.runtime.forkserver.drop_privileges import drop_privileges
from kubus.runtime.forkserver.messages import PrivilegeDropSpec
from kubus.runtime.system.mountinfo import parse_mountinfo

USER = 60643
as_root = pytest.mark.skipif(sys.platform != "linux" or os.geteuid() != 0, reason="root alone can become somebody")


def restrained(restraint, look):
    """Return what `look` returns in a process that was restrained."""
    reader, writer = os.pipe()
    pid = os.fork()
    if pid == 0:
        try:
            drop_privileges(restraint)
            os.write(writer, json.dumps(look()).encode())
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(0)
    os.close(writer)
    os.waitpid(pid, 0)
    with os.fdopen(reader) as answer:
        return json.loads(answer.read())


def own_status():
    lines = (line.split(":\t") for line in Path("/proc/self/status").read_text().splitlines())
    return {key: value.split() for key, value in lines if key in ("Uid", "Gid", "CapEff", "CapPrm", "NoNewPrivs")}


@pytest.mark.processes
@as_root
def test_all_root_privileges_are_dropped():
    status = restrained(PrivilegeDropSpec(USER), own_status)
    assert status["Uid"] == status["Gid"] == [str(USER)] * 4
    assert int(status["CapEff"][0], 16) == int(status["CapPrm"][0], 16) == 0
    assert status["NoNewPrivs"] == ["1"]


@pytest.mark.processes
@as_root
def test_low_ports_are_the_only_privilege_that_can_be_kept():
    import socket

    def look():
        with socket.socket() as taken:
            taken.bind(("127.0.0.1", 0))
        with socket.socket() as low:
            low.bind(("127.0.0.1", 1007))
        return own_status()

    assert int(restrained(PrivilegeDropSpec(USER, low_ports=True), look)["CapPrm"][0], 16) == 1 << 10


@pytest.mark.processes
@as_root
def test_filter_allows_threads_and_exec_but_denies_namespaces_and_ptrace():
    import ctypes
    import subprocess
    import threading

    def look():
        received = []
        thread = threading.Thread(target=received.append, args=("thread",))
        thread.start()
        thread.join()
        received.append(subprocess.run(["echo", "program"], capture_output=True, text=True, check=True).stdout.strip())
        libc = ctypes.CDLL(None, use_errno=True)
        zero = ctypes.c_ulong(0)
        for call in ("unshare", "ptrace", "keyctl"):
            argument = 0x10000000 if call == "unshare" else 0  # a user namespace; to be traced; the session's keyring
            number = {"unshare": 272, "ptrace": 101, "keyctl": 250}[call]
            if os.uname().machine == "aarch64":
                number = syscall_filter.DENIED_SYSCALLS[call][1]
            result = libc.syscall(ctypes.c_long(number), ctypes.c_ulong(argument), zero, zero, zero)
            received.append([result, ctypes.get_errno()])
        return received

    assert restrained(PrivilegeDropSpec(USER), look) == ["thread", "program", *[[-1, errno.EPERM]] * 3]


@pytest.mark.processes
@as_root
def test_only_requested_paths_in_a_private_directory_are_exposed(tmp_path):
    private = tmp_path / "private"
    for name in ("data", "secrets"):
        (private / "deep" / name).mkdir(parents=True)
        (private / "deep" / name / "file").write_text(name)
    private.chmod(0o700)

    def look():
        seen = [str(path.relative_to(private)) for path in sorted(private.rglob("*"))]
        return [seen, (private / "deep/data/file").read_text()]

    needed = PrivilegeDropSpec(USER, (str(private / "deep/data"),))
    assert restrained(needed, look) == [["deep", "deep/data", "deep/data/file"], "data"]
    assert (private / "deep/secrets/file").read_text() == "secrets"  # here all is as it was


def test_outermost_private_directories_are_found(tmp_path):
    place = tmp_path / "a/private/b/private/place"
    (place / "in it").mkdir(parents=True)
    for folder in (tmp_path / "a/private", tmp_path / "a/private/b/private"):
        folder.chmod(0o700)
    found = path_access.find_inaccessible_parents([place / "in it", place, tmp_path / "missing"], USER)
    assert [place] in found.values()
    assert len(found) == 1


def test_unrelated_disks_are_unmounted():
    """Otherwise an actor would keep the disk busy, and a user could not unmount it."""
    mounts = {
        "/": "/dev/sda", "/proc": "proc", "/etc/hosts": "/dev/sda", "/tmp": "/dev/sdb", "/srv": "/dev/sdc",
        "/srv/data/actors": "/dev/sdd", "/mnt/usb\\040stick": "/dev/sde", "/tmp/other": "/dev/loop0",
    }  # fmt: skip
    table = "\n".join(f"21 1 8:1 / {point} rw - ext4 {disk} rw" for point, disk in mounts.items())
    assert path_access.unneeded_mount_points(parse_mountinfo(table), [Path("/srv/data")]) == [
        Path("/mnt/usb stick"),
        Path("/tmp/other"),
    ]


@pytest.mark.parametrize(
    ("mode", "owner", "group", "may"),
    [(0o700, USER, 0, True), (0o077, USER, USER, False), (0o710, 0, USER, True), (0o701, 0, USER, False),
     (0o701, 0, 0, True), (0o770, 0, 0, False)],
)  # fmt: skip
def test_directory_access_follows_owner_group_and_mode(mode, owner, group, may):
    assert path_access.can_traverse(os.stat_result((mode, 0, 0, 1, owner, group, 0, 0, 0, 0)), USER) is may


def verdict(machine, call, argument=0, arch=None):
    """Run a filter as the kernel does, and return the error that a system call gets; 0 for none."""
    program = syscall_filter.build_bpf_program(machine)
    steps = [struct.unpack_from("=HBBI", program, at) for at in range(0, len(program), 8)]
    data = {0: call, 4: arch or syscall_filter.AUDIT_ARCH[machine], 16: argument}
    at, loaded = 0, 0
    while True:
        code, yes, no, value = steps[at]
        at += 1
        if code == syscall_filter.LOAD:
            loaded = data[value]
        elif code == syscall_filter.RETURN:
            return value & 0xFFFF if value != syscall_filter.ALLOW else 0
        else:
            meets = {
                syscall_filter.JUMP_EQUAL: loaded == value,
                syscall_filter.JUMP_AT_LEAST: loaded >= value,
                syscall_filter.JUMP_ANY_BIT: bool(loaded & value),
            }
            at += yes if meets[code] else no


@pytest.mark.parametrize(
    ("machine", "mount", "clone", "read", "other"),
    [("x86_64", 165, 56, 0, 0x40000003), ("aarch64", 40, 220, 63, 0x40000028)],
)
def test_seccomp_filter_is_built_for_each_architecture(machine, mount, clone, read, other):
    assert [verdict(machine, call) for call in (read, 9999)] == [0, 0]  # what is new is allowed
    assert verdict(machine, mount) == verdict(machine, read, arch=other) == errno.EPERM
    assert verdict(machine, clone, 0x3D0F00) == 0  # a thread
    assert verdict(machine, clone, 0x10000000) == errno.EPERM  # a user namespace
    assert verdict(machine, syscall_filter.CLONE3) == errno.ENOSYS
    assert verdict("x86_64", 0x40000000 | 165) == errno.EPERM


def test_a_mount_point_may_have_any_characters():
    table = "9 1 8:1 / /media/диск\\040Ü rw - ext4 /dev/sda1 rw\n"
    assert path_access.unneeded_mount_points(parse_mountinfo(table), []) == [Path("/media/диск Ü")]
