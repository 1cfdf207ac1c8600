"""Tests of validating a config and turning it into child specs."""

import json
from pathlib import Path

import msgspec
import pytest

from kubus.api.addresses import apiserver_bind, bus_endpoints
from kubus.api.config import ClusterConfig, cluster_config_from_settings
from kubus.api.machine.network import bridge_name
from kubus.bus.address import Directory, ipc_endpoint
from kubus.cluster.compose import (
    ACTOR_CLASS_BY_ROLE,
    CUSTOM_ACTOR_ENTRY_POINT,
    compose,
    modules_to_preload,
    setup_steps,
)
from kubus.cluster.machine.simulate import has_real_nodes, with_simulated_nodes
from kubus.cluster.up.checks import check
from kubus.cluster.up.plan import check_local_nodes, load_cluster, with_absolute_paths, with_overrides
from kubus.cluster.up.pool_nodes import node_names
from kubus.runtime.config import ConfigError, parse
from kubus.runtime.supervisor.spec import ActorLaunchSpec, CommandLaunchSpec, check_specs

pytestmark = pytest.mark.processes

CONFIGS = Path(__file__).parents[3] / "configs"
MASTER = "m1: {roles: [state, apiserver]}"
SERVICES = "service_cidr: '10.96.0.0/16,fd02::/112'"  # of a dual-stack cluster


def config(text: str) -> ClusterConfig:
    loaded = parse(text.replace("MASTER", MASTER).encode(), "c.yaml", ClusterConfig)
    check(loaded)
    return loaded.value


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("name: My Cluster\nnodes: {MASTER}", "c.yaml:1: name: expected lower-case letters"),
        ("nodes: {MASTER, w: {roles: [kubelet], kubelet: {resolvConf: run/x}}}", "resolvConf: expected the absolute"),
        ("nodes: {MASTER, w: {roles: [kubelet], kubelet: {podPidsLimit: 0}}}", "podPidsLimit: expected 1 or more"),
        ("nodes: {MASTER}\napiserver: {enable_admission_plugins: [Others]}", "apiserver.enable_admission_plugins"),
        ("nodes:\n  MASTER\n  W_1: {roles: [kubelet]}", "c.yaml:3: nodes.W_1: a node name"),
        ("nodes: {m1: {roles: [state, state, apiserver]}}", "state is listed twice"),
        (f"nodes: {{MASTER, {', '.join(f's{n}: {{roles: [state]}}' for n in range(5))}}}", "at most 5 nodes may"),
        ("nodes: {MASTER}\nstate: {initial_members: [state@m2]}", "initial_members[0]: state@m2 is not a state actor"),
        ("nodes: {MASTER, b: {roles: [balancer]}}", "balancer@b and apiserver@m1 would both listen on 127.0.0.1 port"),
        ("nodes: {MASTER, m2: {roles: [state], address: 127.0.1.1}}", "nodes.m1: key address is missing"),
        ("nodes: {m1: {roles: [state, apiserver], address: here}}", "nodes.m1.address: expected an IP address"),
        (
            "nodes: {m1: {roles: [state, apiserver], address: 127.0.1.1}, m2: {roles: [state], address: 127.0.1.1}}",
            "nodes.m2.bus_port: m1 uses overlapping ports at 127.0.1.1",
        ),
        ("nodes: {MASTER}\npools: {Web: {count: 1, node: {roles: [kubelet]}}}", "pools.Web: a pool name must consist"),
        ("nodes: {MASTER}\npools: {web: {count: 1, max: 2, node: {roles: [kubelet]}}}", "either count, or min and max"),
        ("nodes: {MASTER}\npools: {web: {min: 3, max: 2, node: {roles: [kubelet]}}}", "pools.web: expected a count"),
        ("nodes: {MASTER}\npools: {web: {count: 1, node: {roles: [state]}}}", "a pool cannot have control-plane roles"),
        ("nodes: {MASTER}\npools: {web: {count: 1, node: {roles: [proxy]}}}", "need the kubelet role"),
        ("nodes: {MASTER}\npools: {web: {count: 1, node: {roles: [kubelet], count: 2}}}", "node.count: cannot be set"),
        ("nodes: {MASTER}\npools: {web: {count: 1, node: {roles: [kubelet]}, replace_after_s: 19}}", "20 or more"),
        ("nodes: {MASTER}\npools: {web: {max: 300, node: {roles: [kubelet]}}}", "has 256 subnets of /24, fewer"),
        (
            "nodes: {m1: {roles: [state, apiserver], address: 127.0.1.1}}\npools: {web: {node: {roles: [kubelet]}}}",
            "pools.web: key hook is missing",
        ),
        ("nodes: {MASTER}\nnetwork: {node_ports: 3-2}", "expected a range of ports, such as 30000-32767"),
        ("nodes: {MASTER}\napiserver: {port: 30001}", "30001 is within network.node_ports"),
        ("nodes: {MASTER}\napiserver: {processes: 0}", "apiserver.processes: expected 1 to 16, got 0"),
        ("nodes: {MASTER}\nnetwork: {service_cidr: 10.96.0.1/12}", "expected an IPv4 network"),
        ("nodes: {MASTER}\nnetwork: {node_cidr_mask: 8}", "network.node_cidr_mask: expected 16 to 30, got 8"),
        *((f"nodes: {{MASTER, w: {{roles: [kubelet]}}}}\nnetwork: {{{text}}}", complaint) for text, complaint in (
            ("pod_cidr: '10.244.0.0/16,fd01::/56'", "service_cidr: expected an IPv4 and an IPv6 network"),
            ("service_cidr: '10.96.0.0/16,fd02::/112'", "pod_cidr: expected an IPv4 and an IPv6 network"),
            ("pod_cidr: 'fd01::/56,10.244.0.0/16'", "pod_cidr: expected an IPv4 network"),
            (f"pod_cidr: '10.244.0.0/16,10.245.0.0/16', {SERVICES}", "pod_cidr: expected an IPv6 network after the"),
            (f"pod_cidr: '10.244.0.0/16,fd02::/56', {SERVICES}", "service_cidr: fd02::/112 overlaps pod_cidr"),
            (f"pod_cidr: '10.244.0.0/16,fd01::/40', {SERVICES}", "node_cidr_mask_ipv6: expected 40 to 56, got 64"),
            ("pod_cidr: '10.244.0.0/16,fd01::/56', service_cidr: '10.96.0.0/16,fd02::/56'", "a network of /64 to /126"),
        )),
        (
            f"nodes: {{MASTER, w: {{roles: [kubelet], runtime: simulated, count: 3}}}}\nnetwork: {{{SERVICES}, "
            "pod_cidr: '10.244.0.0/16,fd01::/63'}",
            "pod_cidr: fd01::/63 has 2 subnets of /64, fewer than there are nodes",
        ),
        ("nodes: {MASTER, w1: {roles: [kubelet], runtime: simulated, count: 257}}", "has 256 subnets of /24, fewer"),
        ("nodes: {MASTER}\ncontrollers: {renew_deadline_s: 20}", "lease_duration_s > renew_deadline_s"),
        ("nodes: {MASTER}\nstate: {segment_bytes: 0}", "state.segment_bytes: expected 1 to"),
        ("nodes: {MASTER}\nstate: {etcd: {bind: 0.0.0.0, tls: false}}", "state.etcd.tls: without TLS, etcd clients"),
        ("nodes: {MASTER}\nstate: {etcd: {port: 6443}}", "state@m1 and apiserver@m1 would both listen on 127.0.0.1"),
        ("nodes: {MASTER}\nstate: {backend: etcd, endpoints: ['http://h:1']}", "so no node may have the role state"),
        ("nodes: {m1: {roles: [apiserver]}}\nstate: {backend: etcd}", "state: key endpoints is missing"),
        ("nodes: {m1: {roles: [apiserver]}}\nstate: {backend: etcd, endpoints: [h]}", "expected http://HOST:PORT"),
        ("nodes: {MASTER}\nstate: {endpoints: ['http://h:1']}", "state.endpoints: allowed only if state.backend"),
        ("nodes: {MASTER, w1: {roles: [kubelet], count: 2}}", "a count above 1 is allowed only for simulated nodes"),
        ("nodes: {MASTER, w1: {roles: [kubelet, proxy], runtime: simulated}}", "cannot have the proxy role"),
        ("nodes: {MASTER, w1: {roles: [kubelet], kubelet: {lease_renew_s: 50}}}", "less than lease_duration_s"),
        ("nodes: []", "c.yaml:1: nodes: expected a map such as {NAME: {roles: [TEXT]}}, got a list"),
        ("nodes: {MASTER, w1: {roles: []}}", "nodes.w1.roles: the list is empty"),
        *((f"nodes: {{MASTER, w1: {{actors: {{{words}}}}}}}", f"nodes.w1.actors.{complaint}") for words, complaint in (
            ("state: 'a:B'", "state: is a reserved name"),
            ("Shop: 'a:B'", "Shop: expected a name of at most 18 lower-case letters"),
            ("shop: a.b", "shop: expected module:Class, such as shop.orders:Orders, got 'a.b'"),
        )),
        ("nodes: {MASTER}\napiserver: {bind: '0.0.0.0:80'}", "apiserver.bind: expected an IP address or a name"),
        ("nodes: {MASTER}\napiserver: {bind: 10.0.0.256}", "apiserver.bind: expected an IP address or a name"),
        ("nodes: {MASTER}\nnetwork: {domain: a b}", "expected a DNS domain, such as cluster.local, got 'a b'"),
        ("nodes: {MASTER}\nnetwork: {bridge: a-bridge-that-is-long}", "up to 15 letters and digits, got 'a-bridge"),
        ("nodes: {MASTER}\napiserver: {oidc: {issuer_url: x}}", "apiserver.oidc: key client_id is missing"),
        *((f"nodes: {{MASTER, w1: {{roles: [kubelet], {words}}}}}", complaint) for words, complaint in (
            ("capacity: {cpu: lots}", "nodes.w1.capacity.cpu: expected a quantity, such as 500m, 2 or 64Gi"),
            ("capacity: {cpu: 32}", 'nodes.w1.capacity.cpu: expected a string, got 32; write it in quotes: "32"'),
            ("capacity: {mem: 1Gi}", "nodes.w1.capacity.mem: unknown node resource; did you mean memory?"),
            ("taints: [{effect: NoSchedule}]", "taints[0]: key is missing; expected a taint, such as {key: dedicated"),
            ("taints: [{key: a, effect: NoSchedul}]", "is not a valid taint effect; did you mean NoSchedule?"),
            ("taints: [{key: a, efect: NoSchedule}]", "taints[0].efect: unknown key; did you mean effect?"),
            ("labels: {a key: x}", "labels.a key: is not a valid label key"),
            ("labels: {a: x y}", "labels.a: 'x y' is not a valid label value"),
            ("runtime: simulated, runtime_handler: crun", "runtime_handler: allowed only if Kubus starts"),
            ("containerd_socket: /c.sock, runtime_handler: runc", "runtime_handler: allowed only if Kubus"),
            ("runtime_handler: kata", "runtime_handler: expected"),
            ("containerd_socket: run/c.sock", "containerd_socket: expected an absolute path"),
            ("kubelet: {eviction_hard: {memory: 1Gi}}", "hard.memory: unknown eviction signal; did you mean me"),
            ("kubelet: {eviction_hard: {memory.available: x}}", 'expected a quantity or a percentage, such as 100Mi'),
            ("kubelet: {eviction_soft: {memory.available: 5%}}", "needs a grace period: eviction_soft_grace_period_s"),
            ("kubelet: {image_gc_high_threshold_percent: 50}", "got 80 and 50"),
            ("kubelet: {shutdown_grace_period_s: -1}", "shutdown_grace_period_s: expected 0 to 2147483647, got -1"),
            ("kubelet: {shutdown_grace_period_s: 1, shutdown_grace_period_by_pod_priority: "
             "[{priority: 0, shutdown_grace_period_s: 1}]}", "cannot be combined with"),
            ("kubelet: {shutdown_grace_period_critical_pods_s: 1}", "must not exceed shutdown_grace_period_s"),
            ("kubelet: {pod_manifests: pods}", "pod_manifests: expected the absolute path of a directory"),
            ("kubelet: {system_reserved: {cpu: -1}}", "system_reserved.cpu: expected a string, got -1"),
            ("kubelet: {lease_renew_s: .nan}", "kubelet.lease_renew_s: expected a number, got nan"),
        )),
    ],
)  # fmt: skip
def test_invalid_config_is_rejected_with_its_key(text, complaint):
    with pytest.raises(ConfigError) as error:
        config(text)
    assert complaint in str(error.value)


@pytest.mark.parametrize("path", sorted(CONFIGS.glob("*.yaml")), ids=lambda path: path.name)
def test_built_in_configs_are_valid(path, tmp_path):
    cluster = load_cluster(path).value
    composition = compose(with_simulated_nodes(cluster), tmp_path, tmp_path / "run")
    check_specs(composition.specs)


def test_a_packaged_config_goes_by_its_name_unless_there_is_a_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert load_cluster(Path("ha")).value == load_cluster(CONFIGS / "ha.yaml").value
    (tmp_path / "ha.yaml").write_text("name: edited\nnodes: {m1: {roles: [state, apiserver]}}")
    assert load_cluster(Path("ha")).value.name == "edited"
    (tmp_path / "ha").write_text("name: own\nnodes: {m1: {roles: [state, apiserver]}}")
    assert load_cluster(Path("ha")).value.name == "own"
    with pytest.raises(ConfigError, match="lofty"):
        load_cluster(Path("lofty"))


def test_a_directory_hides_no_config(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "ha").mkdir()
    assert load_cluster(Path("ha")).value == load_cluster(CONFIGS / "ha.yaml").value
    (tmp_path / "ha.yaml").write_text("name: edited\nnodes: {m1: {roles: [state, apiserver]}}")
    assert load_cluster(Path("ha")).value.name == "edited"
    with pytest.raises(ConfigError, match="Is a directory"):
        load_cluster(Path())


def test_default_is_one_control_plane_node_and_one_real_worker(tmp_path):
    cluster = load_cluster(None).value
    assert has_real_nodes(cluster)
    specs = {spec.name: spec for spec in compose(cluster, tmp_path, tmp_path / "run").specs}
    assert sorted(specs) == sorted(
        [
            "state@m1",
            "apiserver@m1",
            "scheduler@m1",
            "controller-manager@m1",
            "containerd@w1",
            "kubelet@w1",
            "proxy@w1",
            "dns@w1",
        ]
    )
    assert specs["apiserver@m1"].after == ("state@m1",)
    assert specs["scheduler@m1"].after == ("apiserver@m1",)
    assert specs["kubelet@w1"].after == ("apiserver@m1", "containerd@w1")
    containerd = specs["containerd@w1"].launch
    assert isinstance(containerd, CommandLaunchSpec)
    assert containerd.socket.endswith("containerd.sock")
    assert len(setup_steps(cluster, tmp_path)) == 2


def test_additional_api_server_processes_start_after_the_first(tmp_path):
    text = "nodes: {MASTER, m2: {roles: [apiserver]}, w1: {roles: [kubelet]}}\napiserver: {processes: 3, port: 7000}"
    cluster = with_simulated_nodes(config(text))
    composition = compose(cluster, tmp_path, tmp_path / "run", ("m1", "w1"))
    check_specs(composition.specs)
    after = {spec.name: spec.after for spec in composition.specs if spec.role != "state"}
    assert after == {
        "apiserver@m1": ("state@m1",),
        "apiserver@m1.2": ("apiserver@m1",),
        "apiserver@m1.3": ("apiserver@m1",),
        "kubelet@w1": ("apiserver@m1", "apiserver@m1.2", "apiserver@m1.3"),
    }
    assert {spec.node for spec in composition.specs if spec.role == "apiserver"} == {"m1"}
    known = [name for name in composition.actors if name.startswith("apiserver")]
    assert known == ["apiserver@m1", "apiserver@m1.2", "apiserver@m1.3", "apiserver@m2"]


def test_settings_carry_the_config_as_plain_data(tmp_path):
    cluster = config("nodes: {MASTER, w1: {roles: [kubelet], runtime: simulated, count: 3}}")
    spec = next(spec for spec in compose(cluster, tmp_path, tmp_path).specs if spec.name == "kubelet@w1")
    assert isinstance(spec.launch, ActorLaunchSpec)
    json.dumps(spec.launch.settings)
    assert cluster_config_from_settings(spec.launch.settings) == cluster
    assert spec.launch.settings["node"]["count"] == 3


def test_a_simulated_cluster_runs_no_proxy_and_no_containerd(tmp_path):
    cluster = with_simulated_nodes(load_cluster(None).value)
    assert not has_real_nodes(cluster)
    assert cluster.nodes["w1"].roles == ["kubelet"]
    assert not [spec for spec in compose(cluster, tmp_path, tmp_path).specs if spec.role in ("containerd", "proxy")]
    assert setup_steps(cluster, tmp_path) == []
    assert "kubus.actors.proxy.actor" not in modules_to_preload(cluster)


def test_the_command_line_changes_count_and_port():
    cluster = load_cluster(CONFIGS / "simulated.yaml").value
    changed = with_overrides(cluster, nodes=100, port=0)
    assert (changed.nodes["w1"].count, changed.apiserver.port) == (100, 0)
    assert node_names(changed)[:2] == ["w1-0", "w1-1"]
    assert node_names(with_overrides(cluster, nodes=1)) == ["w1"]
    assert len(node_names(with_overrides(cluster, nodes=10_000))) == 10_000
    with pytest.raises(ConfigError, match="--nodes 300: 10.244.0.0/16 has 256 subnets"):
        with_overrides(with_simulated_nodes(load_cluster(None).value), nodes=300)
    with pytest.raises(ConfigError, match="has 256 subnets"):  # before any of the nodes is made
        with_overrides(load_cluster(None).value, nodes=10**20)
    with pytest.raises(ConfigError, match="at least one worker"):
        with_overrides(config("nodes: {MASTER}"), nodes=5)


def test_external_containerd_is_not_started(tmp_path):
    cluster = config("nodes: {MASTER, w1: {roles: [kubelet], containerd_socket: /run/x.sock}}")
    specs = {spec.name: spec for spec in compose(cluster, tmp_path, tmp_path).specs}
    assert "containerd@w1" not in specs
    assert specs["kubelet@w1"].after == ("apiserver@m1",)
    assert msgspec.to_builtins(cluster)["nodes"]["w1"]["containerd_socket"] == "/run/x.sock"


def test_nodes_on_one_machine_have_bridges_of_their_own():
    cluster = config("nodes: {MASTER, w1: {roles: [kubelet]}, w2: {roles: [kubelet]}, w3: {roles: [kubelet]}}")
    names = [bridge_name("/data", cluster, node) for node in ("w1", "w2", "w3")]
    assert names == [names[0], f"{names[0]}1", f"{names[0]}2"] and all(len(name) < 16 for name in names)
    addresses = ", ".join(f"w{n}: {{roles: [kubelet], address: 127.0.2.{n}}}" for n in (1, 2))
    apart = config(f"nodes: {{m1: {{roles: [state, apiserver], address: 127.0.1.1}}, {addresses}}}")
    assert bridge_name("/data", apart, "w2") == bridge_name("/data", apart, "w1")


def test_api_server_ports_are_consecutive_per_machine():
    masters = ", ".join(f"m{n}: {{roles: [state, apiserver]}}" for n in (1, 2, 3))
    together = config(f"nodes: {{{masters}}}\napiserver: {{port: 7000}}")
    assert [apiserver_bind(together, f"m{n}").port for n in (1, 2, 3)] == [7000, 7001, 7002]
    masters = ", ".join(f"m{n}: {{roles: [state, apiserver], address: 10.0.0.{n}}}" for n in (1, 2, 3))
    apart = config(f"nodes: {{{masters}}}\napiserver: {{port: 7000}}")
    assert [str(apiserver_bind(apart, f"m{n}")) for n in (1, 2)] == ["10.0.0.1:7000", "10.0.0.2:7000"]
    assert len({sockets["work"] for sockets in bus_endpoints(apart).values()}) == len(bus_endpoints(apart)) == 6
    assert {name for sockets in bus_endpoints(apart).values() for name in sockets} == {"work"}, "hints stay here"


def test_custom_actors_are_composed_like_built_in_ones(tmp_path):
    masters = "m1: {roles: [state, apiserver], address: 10.0.0.1}"
    cluster = config(f"nodes: {{{masters}, w1: {{actors: {{a: 'x:A', b: 'x:B'}}, address: 10.0.0.2}}}}")
    made = compose(cluster, tmp_path, tmp_path / "run", ["w1"])
    check_specs(made.specs)
    assert [(spec.name, spec.launch.target) for spec in made.specs] == [
        (f"{name}@w1", CUSTOM_ACTOR_ENTRY_POINT) for name in "ab"
    ]
    assert made.listen == {"a@w1": {"work": "tcp://10.0.0.2:7441"}, "b@w1": {"work": "tcp://10.0.0.2:7443"}}
    assert "a@w1" in compose(cluster, tmp_path, tmp_path / "run", ["m1"]).remote


def test_a_machine_runs_its_own_nodes_and_knows_where_the_others_are(tmp_path):
    masters = ", ".join(f"m{n}: {{roles: [state, apiserver, scheduler], address: 10.0.0.{n}}}" for n in (1, 2))
    cluster = config(f"nodes: {{{masters}}}")
    made = compose(cluster, tmp_path, tmp_path / "run", ["m2"])
    check_specs(made.specs)
    assert sorted(spec.name for spec in made.specs) == ["apiserver@m2", "scheduler@m2", "state@m2"]
    assert "state@m1" in made.actors and sorted(made.remote) == ["apiserver@m1", "scheduler@m1", "state@m1"]
    assert sorted(made.listen) == ["apiserver@m2", "scheduler@m2", "state@m2"]
    with pytest.raises(ConfigError, match="no such node"):
        check_local_nodes(cluster, ["m9"])
    with pytest.raises(ConfigError, match="every node needs nodes.NAME.address"):
        check_local_nodes(config("nodes: {MASTER, w1: {roles: [kubelet]}}"), ["m1"])


@pytest.mark.parametrize("role", ACTOR_CLASS_BY_ROLE)
def test_api_server_request_events_are_not_published_to_other_machines(tmp_path, role):
    """Any node's key can access a socket that listens on the network."""
    masters = ", ".join(f"m{n}: {{roles: [state, apiserver], address: 10.0.0.{n}}}" for n in (1, 2, 3))
    cluster = config(f"nodes: {{{masters}, w1: {{roles: [{role}], address: 10.0.0.4}}}}")
    made = compose(cluster, tmp_path, tmp_path / "run", ["w1"])
    assert f"{role}@w1" in made.actors
    assert {socket for sockets in (*made.remote.values(), *made.listen.values()) for socket in sockets} == {"work"}
    directory = Directory(tmp_path, made.actors, made.remote)
    assert directory.events("apiserver@m1") == ipc_endpoint(tmp_path, "apiserver@m1", "events"), "only here"


def test_only_a_node_on_containerd_preloads_its_driver_and_before_its_kubelet():
    real = modules_to_preload(config("nodes: {MASTER, w1: {roles: [kubelet], runtime: containerd}}"))
    assert real.index("kubus.actors.kubelet.containerd.driver") < real.index("kubus.actors.kubelet.actor")
    assert modules_to_preload(load_cluster(CONFIGS / "simulated.yaml").value)[-1] == "kubus.actors.scheduler.actor"
    assert not [name for name in modules_to_preload(config("nodes: {MASTER}")) if "kubelet" in name]
    played = modules_to_preload(config("nodes: {MASTER, w1: {roles: [kubelet], runtime: simulated}}"))
    assert "kubus.actors.kubelet.containerd.driver" not in played


def test_oidc_ca_file_path_is_made_absolute(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    oidc = "{issuer_url: 'https://x', client_id: k, ca_file: %s}"
    for written, found in (("ca.crt", f"{tmp_path}/ca.crt"), ("/etc/ca.crt", "/etc/ca.crt"), ("''", "")):
        there = with_absolute_paths(config(f"nodes: {{MASTER}}\napiserver: {{oidc: {oidc % written}}}"))
        assert there.apiserver.oidc is not None
        assert there.apiserver.oidc.ca_file == found
