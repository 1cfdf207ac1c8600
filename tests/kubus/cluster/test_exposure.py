"""Which clusters serve other hosts, and what `kubus status` says about that."""

import pytest
from msgspec import UNSET

from kubus.api.addresses import has_public_pool, serves_all_hosts
from kubus.api.config import ClusterConfig
from kubus.cluster.up.checks import check
from kubus.cluster.up.default_nodes import dropped_keys
from kubus.cluster.up.exposure import describe_exposure, kept_closed, with_exposure
from kubus.runtime.config import ConfigError, parse
from kubus.runtime.supervisor.datadir import ROOTLESS_DIR

OPEN, CLOSED = "network: {serve_other_hosts: true}", "network: {serve_other_hosts: false}"
POOL = "load_balancer: {addresses: [192.0.2.16/28]}"
FORK = "original: {addresses: [10.1.0.0/16]}"
MAPPINGS = "own_network: true, port_mappings: [{node_port: 80, address: 0.0.0.0}, {node_port: 81}]"


def loaded(settings: str = "", worker: str = ""):
    text = f"nodes:\n  m1: {{roles: [state, apiserver]}}\n  w1: {{roles: [kubelet, proxy], {worker}}}\n{settings}"
    return parse(text.encode(), "cluster.yaml", ClusterConfig)


def config(settings: str = "", worker: str = "") -> ClusterConfig:
    return loaded(settings, worker).value


@pytest.mark.parametrize(
    ("requested", "existing", "recorded"),
    [
        (config(), None, False),
        (config(OPEN), None, True),
        (config(), config(), UNSET),
        (config(CLOSED), config(), False),
        (config(), config(CLOSED), False),
        (config(), config(OPEN), False),
        (config(), config(worker="runtime: simulated"), False),
        (config(worker="address: 192.0.2.1"), None, UNSET),
    ],
)
def test_only_a_cluster_that_predates_the_key_stays_open_without_it(requested, existing, recorded):
    result = with_exposure(requested, existing)
    assert result.network.serve_other_hosts is recorded
    assert serves_all_hosts(result) == (recorded is not False)


@pytest.mark.parametrize("saved", [config(), config(OPEN)])
def test_a_restore_opens_a_closed_cluster_only_on_request(saved):
    assert not serves_all_hosts(kept_closed(saved, (), config(CLOSED)))
    assert kept_closed(saved, [("network", "serve_other_hosts")], config(CLOSED)) == saved
    assert [kept_closed(saved, (), present) for present in (None, config(), config(OPEN))] == [saved] * 3


def test_a_restore_reopens_a_mapped_port_only_on_request():
    def mapping(ports: str) -> ClusterConfig:
        return config(worker=f"port_mappings: [{ports}]")

    saved = mapping("{node_port: 80, address: 0.0.0.0}, {node_port: 81}")
    assert kept_closed(saved, (), mapping("{node_port: 80}, {node_port: 82}")) == mapping("{node_port: 80}")
    assert kept_closed(saved, [("nodes", "w1", "port_mappings")], mapping("")) == saved


def test_a_restore_brings_back_a_removed_address_pool_only_on_request():
    saved = config(f"{CLOSED}\n{POOL}")
    assert not has_public_pool(kept_closed(saved, (), config(CLOSED)))
    assert kept_closed(saved, [("load_balancer", "addresses")], config(CLOSED)) == saved
    assert kept_closed(saved, (), saved) == saved


def test_omitting_the_key_is_reported_if_that_closes_the_cluster():
    assert dropped_keys(config(OPEN), with_exposure(config(), config(OPEN)), ()) == ["network.serve_other_hosts"]
    assert dropped_keys(config(CLOSED), with_exposure(config(), config(CLOSED)), ()) == []


def test_fork_stays_separate_and_closed_with_another_config():
    result = with_exposure(config(POOL), config(f"{CLOSED}\n{FORK}"))
    assert result.original.addresses == ["10.1.0.0/16"]
    assert not has_public_pool(result) and not serves_all_hosts(result)


@pytest.mark.parametrize("setting", ["addresses: [all]", "ports: ['80 accept']", "ports: ['9-8']", "ports: ['70000']"])
def test_invalid_original_is_rejected(setting: str):
    with pytest.raises(ConfigError, match=r"original\..*expected"):
        check(loaded(f"original: {{{setting}}}"))


@pytest.mark.parametrize(
    ("given", "text"),
    [
        (config(CLOSED), "Only this machine"),
        (config(f"{CLOSED}\n{POOL}\n{FORK}"), "Only this machine"),
        (config(f"{CLOSED}\n{POOL}"), "only the address pool 192.0.2.16/28."),
        (config(CLOSED, MAPPINGS), "only the mapped port 80/TCP of w1."),
        (config(CLOSED, "address: 192.0.2.1"), "because the nodes have addresses"),
        (config(OPEN), "because network.serve_other_hosts is true"),
        (config(), "created without network.serve_other_hosts"),
    ],
)
def test_status_says_what_other_hosts_reach(given: ClusterConfig, text: str, tmp_path):
    assert text in describe_exposure(given, tmp_path)


def test_rootless_cluster_serves_only_mapped_ports(tmp_path):
    (tmp_path / ROOTLESS_DIR).mkdir()
    assert describe_exposure(config(POOL), tmp_path).startswith("Only this machine")
