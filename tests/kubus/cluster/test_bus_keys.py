"""Tests of generating bus keys and transferring them to other machines."""

import importlib
import pkgutil

import pytest

import kubus.api
from kubus import actors, runtime
from kubus.bus import BadKeys, Keyring, keys
from kubus.bus.record import ANYONE, Request
from kubus.cluster.keys import bus_keys

pytestmark = pytest.mark.processes

ACTORS = ["state@m1", "apiserver@m1", "state@m2", "kubelet@w1"]


@pytest.fixture
def founder(tmp_path):
    directory = bus_keys.key_directory(tmp_path / "m1")
    bus_keys.generate_missing_keys(directory, ACTORS)
    return directory


def test_every_actor_and_command_line_gets_a_stable_key(founder):
    before = keys.trusted_keys(founder)
    assert set(before) == {*ACTORS, "cli@m1", "cli@m2", "cli@w1"}
    bus_keys.generate_missing_keys(founder, ACTORS)
    assert keys.trusted_keys(founder) == before


def test_a_bundle_holds_the_secrets_of_its_node_alone(founder, tmp_path):
    there = tmp_path / "m2"
    assert "kubelet@w1" in bus_keys.import_keys(there, bus_keys.export_key_bundle(founder, "m2"))
    assert keys.trusted_keys(there) == keys.trusted_keys(founder)
    assert {path.name for path in there.glob("*.key")} == {"state@m2.key", "cli@m2.key"}
    assert Keyring(there, "state@m2").secret() == Keyring(founder, "state@m2").secret()
    with pytest.raises(BadKeys):
        Keyring(there, "state@m1").secret()


def test_new_node_is_trusted_after_introduction_until_revoked(founder, tmp_path):
    other = tmp_path / "w1"
    bus_keys.import_keys(other, bus_keys.export_key_bundle(founder, "w1"))
    bus_keys.generate_missing_keys(founder, ["state@m3"])
    keyring, key = Keyring(other, "kubelet@w1"), Keyring(founder, "state@m1").public_of("state@m3")
    assert not keyring.name_of(key)
    introduction = bus_keys.export_public_keys(founder, ["state@m3"])
    assert b'"secret": {}' in introduction
    bus_keys.import_keys(other, introduction)
    assert keyring.name_of(key) == "state@m3"
    assert bus_keys.revoke_node_keys(other, "m3") == ["state@m3"]
    assert not keyring.name_of(key)


@pytest.mark.parametrize(
    "text",
    [
        b"",
        b"{}",
        b'{"format": 9, "secret": {}, "public": {}}',
        b'{"format": 1, "secret": {}, "public": {"../x@y": "a"}}',
        b'{"format": 1, "secret": {"state@m1": "short"}, "public": {}}',
    ],
)
def test_invalid_bundle_is_rejected_and_stores_nothing(text, tmp_path):
    with pytest.raises(BadKeys):
        bus_keys.import_keys(tmp_path, text)
    assert list(tmp_path.iterdir()) == []


def test_a_node_without_keys_gets_no_bundle(founder):
    with pytest.raises(BadKeys, match="m9"):
        bus_keys.export_key_bundle(founder, "m9")
    with pytest.raises(BadKeys, match="state@m9"):
        bus_keys.export_public_keys(founder, ["state@m9"])


def test_worker_keys_grant_access_only_to_the_api():
    """A worker's keys reach only the API, which authorizes each request. Other actors would expose Secrets."""
    for package in (actors, kubus.api, runtime):
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            if "messages" in module.name:
                importlib.import_module(module.name)
    methods = {one.method: one.roles for one in subclasses(Request) if not one.__module__.startswith("tests.")}
    on_control = ("control.", "supervisor.")  # sockets that the network does not reach
    work_methods = {name: roles for name, roles in methods.items() if not name.startswith(on_control)}
    api = {"api.request", "api.stream", "api.wait_for_access"}
    api.add("api.contact")  # a worker chooses its API server by this reply, which contains only a duration
    api.add("state.roster")  # it learns the control-plane nodes from this one, with their addresses and public keys
    assert len(work_methods) > 20 and {name for name, roles in work_methods.items() if roles == ANYONE} == api
    # The API authorizes each item of a batch, and a proxy accepts only the kubelet of its own machine.
    # The CA's certificate is public.
    of_kubelet = {"api.batch", "api.renew_leases", "proxy.isolate", "apiserver.ca_certificate"}
    of_kubelet |= {"proxy.blocked_flows", "dns.lookups"}
    of_kubelet.add("apiserver.selecting_policy")  # its reply is only a revision
    further_methods = {"kubelet": of_kubelet, "proxy": set[str]()}
    for role, near in further_methods.items():
        assert {name for name, roles in work_methods.items() if role in roles} == near


def subclasses(kind: type) -> list[type]:
    return [found for one in kind.__subclasses__() for found in (one, *subclasses(one))]
