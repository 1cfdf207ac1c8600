"""Endpoints that are refused, and names that become endpoints."""

from pathlib import Path

import pytest

from kubus.bus import BadAddress, Directory, ipc_endpoint
from kubus.bus.address import (
    MAX_IPC_PATH_BYTES,
    check_plaintext_allowed,
    node_of,
    socket_file_name,
    split_server_name,
    with_server_name,
)


@pytest.mark.parametrize(
    "endpoint", ["tcp://0.0.0.0:5000", "tcp://*:5000", "tcp://10.0.0.1:1", "tcp://[::]:1", "udp://127.0.0.1:1", "x"]
)
def test_unencrypted_non_loopback_bind_is_rejected(endpoint):
    with pytest.raises(BadAddress):
        check_plaintext_allowed(endpoint)


@pytest.mark.parametrize(
    "endpoint", ["tcp://127.0.0.1:5000", "tcp://[::1]:5000", "tcp://localhost:1", "ipc:///x", "inproc://x"]
)
def test_a_private_bind_is_allowed(endpoint):
    check_plaintext_allowed(endpoint)


def test_overlong_socket_path_is_rejected():
    longest = "/" + "d" * (MAX_IPC_PATH_BYTES - len("//a@b.work"))
    assert ipc_endpoint(Path(longest), "a@b", "work") == f"ipc://{longest}/a@b.work"
    with pytest.raises(BadAddress, match="107"):
        ipc_endpoint(Path(longest[:-1] + "é"), "a@b", "work")


@pytest.mark.parametrize(("length", "stem"), [(48, "n" * 48), (49, "n" * 39 + "~7a6ef4d9")])
def test_programs_of_every_release_abbreviate_a_long_name_alike(length, stem):
    assert socket_file_name("n" * length, "work") == f"{stem}.work"


def test_actors_of_nodes_with_long_names_have_different_sockets_that_fit_without_root():
    run_dir = Path("/run/user/1000000/kubus-1000000-0123456789ab")
    endpoints = {ipc_endpoint(run_dir, f"controller-manager@{'n' * 62}{last}", "control") for last in "12"}
    assert len(endpoints) == 2


def test_a_directory_gives_endpoints_by_name_and_role():
    directory = Directory(
        Path("/run/k"), iter(["state@m1", "kubelet@w1", "kubelet@w2"]), {"kubelet@w2": {"work": "tcp://h:1"}}
    )
    assert directory.work("state@m1") == "ipc:///run/k/state@m1.work"
    assert directory.work_of_role("kubelet") == ["ipc:///run/k/kubelet@w1.work", "tcp://h:1/kubelet@w2"]
    assert directory.control("kubelet@w2") == "ipc:///run/k/kubelet@w2.control"
    assert directory.events("kubelet@w2") == "ipc:///run/k/kubelet@w2.events"
    assert [directory.of_role(role) for role in ("state", "kube")] == [["state@m1"], []]
    assert Directory(Path("/run/k"), []).work("kubelet@w2") == "ipc:///run/k/kubelet@w2.work"


@pytest.mark.parametrize(
    ("name", "node"),
    [
        ("kubelet@w1", "w1"),
        ("kubelet@7", "7"),
        ("apiserver@m1.2", "m1"),
        ("apiserver@m1.example.org.2", "m1.example.org"),
        ("kubelet@w1.example.org", "w1.example.org"),
    ],
)
def test_node_name_may_be_a_full_hostname(name, node):
    assert node_of(name) == node


@pytest.mark.parametrize("endpoint", ["tcp://10.0.0.1:7001/state@m1", "tcp://[fd00::1]:7001/state@m1"])
def test_remote_endpoint_includes_the_server_name(endpoint):
    address, name = split_server_name(endpoint)
    assert (name, with_server_name(address, name)) == ("state@m1", endpoint)


def test_local_endpoint_is_unchanged():
    assert with_server_name("ipc:///run/k/state@m1.work", "state@m1") == "ipc:///run/k/state@m1.work"
    assert split_server_name("ipc:///run/k/state@m1.work") == ("ipc:///run/k/state@m1.work", "")
    assert split_server_name("tcp://127.0.0.1:1") == ("tcp://127.0.0.1:1", "")
