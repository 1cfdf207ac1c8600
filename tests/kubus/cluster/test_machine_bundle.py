"""Tests of the contents of bundles, and of rejecting invalid ones before anything is stored."""

import datetime
import json
import ssl

import pytest
from click.testing import CliRunner
from cryptography import x509

from kubus.api.config import ClusterConfig, NodeConfig
from kubus.bus import keys
from kubus.cli import root
from kubus.cli.nodes import bundle as bundle_command
from kubus.cluster.keys import bus_keys, encryption, machine_bundle, pki
from kubus.cluster.keys.generation import prepare_keys
from kubus.cluster.keys.machine_bundle import BundleError
from kubus.cluster.nodes import machines
from kubus.cluster.up import bringup, records
from kubus.cluster.up.options import UpOptions

pytestmark = pytest.mark.processes

CONFIG = ClusterConfig(
    nodes={
        "m1": NodeConfig(roles=["state", "apiserver"], address="10.0.0.1"),
        "m2": NodeConfig(roles=["state", "apiserver"], address="10.0.0.2"),
        "w1": NodeConfig(roles=["kubelet"], address="10.0.0.3"),
    }
)


@pytest.fixture
def founder(tmp_path):
    pki.ensure_pki(tmp_path / "founder", CONFIG)
    actors = [f"{role}@{name}" for name, node in CONFIG.nodes.items() for role in node.roles]
    bus_keys.generate_missing_keys(bus_keys.key_directory(tmp_path / "founder"), actors)
    return tmp_path / "founder"


def files(data_dir):
    return sorted(str(path.relative_to(data_dir)) for path in data_dir.rglob("*") if path.is_file())


def test_worker_bundle_has_no_ca_key_and_no_other_nodes_secret_keys(founder, tmp_path):
    bundle = machine_bundle.create_bundle(founder, CONFIG, ["w1"])
    machine_bundle.unpack_bundle(tmp_path / "w1", CONFIG, ["w1"], bundle)
    secret = [name for name in files(tmp_path / "w1") if name.endswith(".key")]
    assert secret == ["pki/bus/kubelet@w1.key"]


def test_workers_get_a_certificate_for_their_kubelets(founder, tmp_path):
    machine_bundle.unpack_bundle(tmp_path / "w1", CONFIG, ["w1"], machine_bundle.create_bundle(founder, CONFIG, ["w1"]))
    bundled = tmp_path / "w1/pki/kubelet.pem"
    assert bundled.stat().st_mode & 0o777 == 0o600
    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(bundled)
    certificate = x509.load_pem_x509_certificate(bundled.read_bytes())
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert "w1" in names.get_values_for_type(x509.DNSName)
    assert CONFIG.nodes["w1"].address in [str(item) for item in names.get_values_for_type(x509.IPAddress)]


def test_new_worker_bundle_has_the_config_and_the_only_copy_of_its_keys(founder, tmp_path):
    grown = machines.with_remote_worker(CONFIG, "w2", "10.0.0.4", CONFIG.nodes["w1"])
    before = keys.trusted_keys(bus_keys.key_directory(founder))
    text, public = machine_bundle.create_worker_bundle(founder, grown, "w2")
    assert set(public) == {"kubelet@w2"} and keys.trusted_keys(bus_keys.key_directory(founder)) == before
    brought = machine_bundle.parse_bundle(text)
    assert (brought.nodes, brought.config) == (["w2"], grown)
    machine_bundle.unpack_bundle(tmp_path / "w2", grown, ["w2"], text)
    assert [name for name in files(tmp_path / "w2") if name.endswith(".key")] == ["pki/bus/kubelet@w2.key"]
    assert keys.trusted_keys(bus_keys.key_directory(tmp_path / "w2")) == before | {
        "kubelet@w2": public["kubelet@w2"].encode()
    }


@pytest.mark.parametrize(
    ("name", "address", "words"),
    [
        ("w2", "", "key address is missing"),
        ("w2", "nowhere", "expected an IP address"),
        ("w2", "127.0.0.1", "the other machines cannot reach a node at 127.0.0.1"),
        ("w2", "0.0.0.0", "the other machines cannot reach a node at 0.0.0.0"),
        ("w2", "10.0.0.3", "w1 uses overlapping ports at 10.0.0.3"),
        ("w1", "10.0.0.9", "w1 already has the address 10.0.0.3 in the cluster's config"),
        ("m2", "", "`kubus bundle create m2`"),
        ("W_2", "10.0.0.4", "a node name must"),
    ],
)
def test_invalid_join_is_rejected(name, address, words):
    with pytest.raises(machines.JoinError, match=words):
        machines.with_remote_worker(CONFIG, name, address, None)


def test_single_machine_cluster_reports_what_a_second_machine_needs():
    with pytest.raises(machines.JoinError, match="other machines cannot reach m1"):
        machines.with_remote_worker(
            ClusterConfig(nodes={"m1": NodeConfig(roles=["apiserver"])}), "w1", "10.0.0.3", None
        )


def test_first_control_plane_node_is_replaced_and_the_others_keep_their_keys(founder, tmp_path):
    other, again = tmp_path / "m2", tmp_path / "m1"
    machine_bundle.unpack_bundle(other, CONFIG, ["m2"], machine_bundle.create_bundle(founder, CONFIG, ["m2"]))
    machine_bundle.unpack_bundle(
        again, CONFIG, ["m1"], machine_bundle.create_bundle(other, CONFIG, ["m1"], replace=True)
    )
    believed = keys.trusted_keys(bus_keys.key_directory(other))
    prepare_keys(again, CONFIG, ["m1"])
    assert keys.trusted_keys(bus_keys.key_directory(again)) == believed
    assert bus_keys.actors_without_secret_key(bus_keys.key_directory(again), ["state@m1", "state@m2"]) == ["state@m2"]


def test_missing_keys_error_names_the_machine_that_generates_them(founder, tmp_path):
    """This happens after a restore with other node names. The actors would otherwise crash one by one."""
    renamed = ClusterConfig(nodes={"n1": CONFIG.nodes["m1"], "n2": CONFIG.nodes["m2"]})
    with pytest.raises(bringup.StartupError, match="no keys for apiserver@n2, state@n2.*`kubus bundle create n2"):
        bringup.install_bundle(founder, UpOptions(renamed, founder, 0.0, here=("n2",)))
    prepare_keys(founder, renamed, ["n1"])
    machine_bundle.unpack_bundle(
        tmp_path / "n2", renamed, ["n2"], machine_bundle.create_bundle(founder, renamed, ["n2"])
    )
    bringup.install_bundle(tmp_path / "n2", UpOptions(renamed, tmp_path / "n2", 0.0, here=("n2",)))


def test_control_plane_bundle_has_the_ca_keys(founder, tmp_path):
    machine_bundle.unpack_bundle(tmp_path / "m2", CONFIG, ["m2"], machine_bundle.create_bundle(founder, CONFIG, ["m2"]))
    assert {"pki/ca.key", "pki/sa.key", "pki/bus/state@m2.key"} <= set(files(tmp_path / "m2"))
    assert (tmp_path / "m2/pki/ca.key").stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"files": {"ca.crt": "x", "../../x": "y"}}, "which is not a valid bundle file"),
        ({"cluster": "other"}, "is for the cluster"),
        ({"nodes": ["m3"]}, "and not for m2"),
        ({"format": 2}, "has format 2"),
        ({"more": 1}, "the file is not a valid bundle"),
    ],
)
def test_bundle_for_another_machine_is_rejected_and_stores_nothing(founder, tmp_path, change, words):
    document = json.loads(machine_bundle.create_bundle(founder, CONFIG, ["m2"]))
    with pytest.raises(BundleError, match=words):
        machine_bundle.unpack_bundle(tmp_path / "m2", CONFIG, ["m2"], json.dumps(document | change).encode())
    assert not (tmp_path / "m2").exists()


def test_introduce_requires_existing_keys(founder):
    done = CliRunner().invoke(root.kubus, ["bundle", "introduce", "w1", "m9", "--data-dir", str(founder)])
    assert (done.exit_code, done.output) == (
        1,
        f"kubus: no keys found for m9; run `kubus bundle create --data-dir {founder}` to generate them\n",
    )
    done = CliRunner().invoke(root.kubus, ["bundle", "introduce", "w1", "--data-dir", str(founder)])
    assert set(json.loads(done.output)["public"]) == {"kubelet@w1", "cli@w1"}


def test_keys_that_another_machine_has_are_replaced_on_demand_only(founder, tmp_path):
    other = tmp_path / "m2"
    machine_bundle.unpack_bundle(other, CONFIG, ["m2"], machine_bundle.create_bundle(founder, CONFIG, ["m2"]))
    directory = bus_keys.key_directory(other)
    believed = keys.trusted_keys(directory)
    with pytest.raises(BundleError, match="state@m1 are on another machine"):
        machine_bundle.create_bundle(other, CONFIG, ["m1"])
    assert keys.trusted_keys(directory) == believed
    machine_bundle.create_bundle(other, CONFIG, ["m1"], replace=True)
    assert keys.trusted_keys(directory)["state@m1"] != believed["state@m1"]
    assert keys.trusted_keys(directory)["state@m2"] == believed["state@m2"]
    machine_bundle.create_bundle(other, CONFIG, ["m2"])
    assert keys.trusted_keys(directory)["state@m2"] == believed["state@m2"]


def test_an_old_bundle_does_not_undo_rotations(founder, tmp_path):
    bundle = machine_bundle.create_bundle(founder, CONFIG, ["m2"])
    machine_bundle.unpack_bundle(tmp_path / "m2", CONFIG, ["m2"], bundle)
    directory, now = tmp_path / "m2" / "pki", datetime.datetime.now(datetime.UTC)
    encryption.write(
        directory,
        encryption.with_newest_key_first(encryption.with_new_decrypt_only_key(encryption.read(directory), now)),
    )
    (directory / "sa.key").unlink()
    pki.ensure_pki(tmp_path / "m2", CONFIG)
    rotated = {name: (directory / name).read_text() for name in ("encryption.yaml", "sa.key", "sa.pub")}
    machine_bundle.unpack_bundle(tmp_path / "m2", CONFIG, ["m2"], bundle)
    assert {name: (directory / name).read_text() for name in rotated} == rotated


def test_an_introduction_of_replaced_keys_discards_the_old_secret_keys(founder, tmp_path):
    bus_keys.generate_missing_keys(tmp_path / "other", ["state@m2"])
    directory = bus_keys.key_directory(founder)
    bus_keys.import_keys(directory, bus_keys.export_public_keys(tmp_path / "other", ["state@m2"]))
    bus_keys.generate_missing_keys(directory, ["state@m1", "state@m2"], here=["m1"])
    assert keys.trusted_keys(directory)["state@m2"] == keys.trusted_keys(tmp_path / "other")["state@m2"]


def create_bundle(founder, *words):
    records.write_config_records(founder, CONFIG, ["m1"])
    return CliRunner().invoke(root.kubus, ["bundle", "create", "m2", "--data-dir", str(founder), *map(str, words)])


def test_a_bundle_replaces_only_a_bundle_and_a_refusal_changes_no_key(founder, tmp_path):
    output, before = tmp_path / "m2.bundle", keys.trusted_keys(bus_keys.key_directory(founder))
    assert [create_bundle(founder, "-o", output).exit_code for _ in range(2)] == [0, 0]
    output.write_text('{"notes": "mine"}')
    refused = create_bundle(founder, "--replace", "-o", output)
    assert refused.exit_code == 1 and "did not write" in refused.output
    assert output.read_text() == '{"notes": "mine"}'
    assert keys.trusted_keys(bus_keys.key_directory(founder)) == before


def test_keys_that_an_interrupted_command_created_are_announced_by_the_next_run(founder, monkeypatch):
    def interrupt(*arguments):
        raise KeyboardInterrupt

    monkeypatch.setattr(bundle_command, "_announce_keys", interrupt)
    assert create_bundle(founder, "--replace").exit_code == 130
    announced = []
    monkeypatch.setattr(bundle_command, "_announce_keys", lambda *arguments: announced.append(set(arguments[3].keys)))
    assert [create_bundle(founder).exit_code for _ in range(2)] == [0, 0]
    assert announced == [{"state@m2", "apiserver@m2", "cli@m2"}]


def test_accept_refuses_an_input_beyond_the_size_limit(tmp_path):
    with (tmp_path / "keys").open("wb") as file:
        file.truncate(65 << 20)
    result = CliRunner().invoke(root.kubus, ["bundle", "accept", file.name, f"--data-dir={tmp_path / 'data'}"])
    assert result.exit_code == 1 and "keys: more than the size limit of 64 MiB" in result.output


def test_bundles_from_before_and_after_a_renewal_leave_the_renewed_ca(founder, tmp_path):
    old = machine_bundle.create_bundle(founder, CONFIG, ["w1"])
    later = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=3000)
    renewed = pki.ensure_pki(founder, CONFIG, pki.RenewalOptions(later)).ca_crt.read_text()
    for bundle in (old, machine_bundle.create_bundle(founder, CONFIG, ["w1"]), old):
        machine_bundle.unpack_bundle(tmp_path / "w1", CONFIG, ["w1"], bundle)
    assert (tmp_path / "w1" / "pki" / "ca.crt").read_text() == renewed != json.loads(old)["files"]["ca.crt"]


@pytest.mark.parametrize("name", ["ca.key", "front-proxy-ca.key"])
def test_a_control_plane_machine_does_not_start_without_a_ca_key(founder, name):
    (founder / "pki" / name).unlink()
    before = files(founder)
    with pytest.raises(pki.PkiError, match=f"pki/{name} does not exist"):
        prepare_keys(founder, CONFIG, ["m1"])
    assert files(founder) == before


def test_a_worker_starts_without_a_ca_key(founder, tmp_path):
    machine_bundle.unpack_bundle(tmp_path / "w1", CONFIG, ["w1"], machine_bundle.create_bundle(founder, CONFIG, ["w1"]))
    prepare_keys(tmp_path / "w1", CONFIG, ["w1"])
    assert "pki/ca.key" not in files(tmp_path / "w1")
