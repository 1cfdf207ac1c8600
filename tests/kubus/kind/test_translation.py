"""Each setting of a kind config is translated, reported in a warning, or rejected by name."""

import contextlib
import json
from pathlib import Path

import pytest

from kubus.api.features import DEFAULT_VERSION
from kubus.cli.nodes.node import _worker_template
from kubus.containerd.paths import CONTAINERD_SOCKET_PATH_MAX, containerd_paths
from kubus.kind import KindError, schema, settings, translation, unapplied
from kubus.runtime.config import ConfigError
from tests.actors.scheduler.objects import configuration
from tests.support.pages import examples

CRI = 'plugins."io.containerd.grpc.v1.cri"'


def translate(text: str, image: str = "", **variables: str) -> translation.Translation:
    content = f"kind: Cluster\napiVersion: kind.x-k8s.io/v1alpha4\n{text}".encode()
    cluster, problems = schema.parse_cluster(content, "kind.yaml")
    return translation.translate(cluster, "", image, variables, problems)


def patches(*documents: str, key: str = "kubeadmConfigPatches") -> str:
    return f"{key}: {json.dumps(documents)}\n"


def apiserver_flags(flags: str) -> str:
    return patches(f"{{kind: ClusterConfiguration, apiServer: {{extraArgs: {flags}}}}}")


def controller_flags(flags: str) -> str:
    return patches(f"{{kind: ClusterConfiguration, controllerManager: {{extraArgs: {flags}}}}}")


def kubelet(fields: str) -> str:
    return patches(f"{{kind: KubeletConfiguration, {fields}}}")


def json_patch(*operations: dict[str, str]) -> str:
    patch = {"kind": "ClusterConfiguration", "patch": json.dumps(operations)}
    return f"kubeadmConfigPatchesJSON6902: {json.dumps([patch])}\n"


def containerd(*documents: str) -> str:
    return patches(*documents, key="containerdConfigPatches")


def test_nodes_have_kinds_names_and_only_a_single_node_is_untainted():
    config = translate("name: a\nnodes: [{role: worker}, {}, {}, {role: worker}]").loaded.value
    tainted = {name: bool(node.taints) for name, node in config.nodes.items() if "kubelet" in node.roles}
    assert tainted == {"a-worker": False, "a-control-plane": True, "a-control-plane2": True, "a-worker2": False}
    roles = [role for node in config.nodes.values() for role in node.roles]
    assert (roles.count("apiserver"), roles.count("balancer")) == (2, 1)
    assert translate("nodes:").loaded.value.nodes["kind-control-plane"].taints == []


def test_an_added_node_copies_a_worker_unless_the_control_plane_node_is_named():
    config = translate("nodes: [{}, {role: worker, labels: {disk: ssd}}]").loaded.value
    default, named = (_worker_template(config, name) for name in (None, "kind-control-plane"))
    assert (default.labels, default.taints) == ({"disk": "ssd"}, [])
    assert translation.CONTROL_PLANE not in named.labels
    assert [taint["key"] for taint in named.taints] == [translation.CONTROL_PLANE]


def test_unquoted_values_keep_their_spelling():
    node = translate("name: 1.30\nnodes: [{}, {role: worker, labels: {a: true, b: 1.10, c: , d: no}, extraMounts: }]")
    assert node.loaded.value.nodes["1.30-worker"].labels == {"a": "true", "b": "1.10", "c": "", "d": "no"}


def test_the_image_flag_overrides_the_nodes_images():
    nodes = "nodes: [{image: 'mirror.example:5000/kindest/node:v1.33.1@sha256:ab'}]"
    assert translate(nodes).loaded.value.feature_set.version == "1.33"
    assert translate(nodes, "kindest/node:v1.34.0").loaded.value.feature_set.version == "1.34"


def test_only_requested_addresses_are_fixed():
    loaded = translate("networking: {apiServerAddress: 0.0.0.0, apiServerPort: 7443, podSubnet: 10.9.1.0/16}").loaded
    assert (loaded.value.apiserver.bind, loaded.value.apiserver.port) == ("0.0.0.0", 7443)
    assert loaded.value.network.pod_cidr == "10.9.0.0/16"
    assert ("network", "pod_cidr") in loaded.lines and ("network", "service_cidr") not in loaded.lines
    assert len(translate("networking: {ipFamily: dual}").loaded.value.network.service_cidrs) == 2
    mapped = translate("nodes: [{extraPortMappings: [{containerPort: 6443, hostPort: 7443}]}, {}, {}]")
    assert mapped.loaded.value.balancer.port == 7443


def test_the_node_port_range_may_include_the_default_api_port():
    assert (
        translate(apiserver_flags("{service-node-port-range: 80-32767}")).loaded.value.network.node_ports == "80-32767"
    )


def test_each_node_reads_the_documents_that_kubeadm_would():
    label = "{kind: %sConfiguration, nodeRegistration: {kubeletExtraArgs: {node-labels: 'from=%s'}}}"
    first = patches(label % ("Init", "init"), "{kind: KubeletConfiguration, maxPods: 7}")
    second = patches(label % ("Init", "unread"), "{kind: KubeletConfiguration, maxPods: 8}")
    third = patches(label % ("Join", "own"))
    nodes = f"nodes:\n- {first}- role: worker\n  {second}- role: worker\n  {third}"
    result = translate(patches(label % ("Join", "common")) + nodes)
    kubelets = [node for node in result.loaded.value.nodes.values() if "kubelet" in node.roles]
    assert [node.labels["from"] for node in kubelets] == ["init", "common", "own"]
    assert {node.kubelet.max_pods for node in kubelets} == {7}
    assert [warning.split(":")[0] for warning in result.warnings] == ["nodes[1]"] * 2


def test_reservations_and_taints_add_up():
    flags = "{system-reserved: 'cpu=1', kube-reserved: 'cpu=500m,memory=1Ki', register-with-taints: 'a=b:NoExecute'}"
    patch = f"{{kind: InitConfiguration, nodeRegistration: {{kubeletExtraArgs: {flags}}}}}"
    node = translate(patches(patch) + "nodes: [{}, {role: worker}]").loaded.value.nodes["kind-control-plane"]
    assert {key: float(amount) for key, amount in node.kubelet.system_reserved.items()} == {"cpu": 1.5, "memory": 1024}
    assert node.taints[1:] == [{"key": "a", "value": "b", "effect": "NoExecute"}]


@pytest.mark.parametrize(
    "text",
    [
        apiserver_flags("{event-ttl: 2m}"),
        apiserver_flags("[{name: event-ttl, value: 2m}]"),
        *(
            f"kubeadmConfigPatchesJSON6902: [{{kind: ClusterConfiguration, patch: '[{{op: add, {operation}}}]'}}]"
            for operation in (
                "path: /apiServer/extraArgs/event-ttl, value: 2m",
                "path: /apiServer/extraArgs/-, value: {name: event-ttl, value: 2m}",
            )
        ),
    ],
)
def test_every_form_of_a_flag_is_read(text: str):
    assert translate(text).loaded.value.apiserver.event_ttl_s == 120


def test_files_are_found_through_volumes_and_mounts():
    volumes = "{kind: ClusterConfiguration, apiServer: {extraVolumes: [{hostPath: /node, mountPath: /pod}]}}"
    flags = apiserver_flags("{audit-policy-file: /pod/policy.yaml, audit-log-path: /node/logs/audit}")
    mounts = "[{hostPath: audit, containerPath: /node}, {hostPath: /logs, containerPath: /node/logs/}]"
    audit = translate(f"{flags}nodes:\n- extraMounts: {mounts}\n  {patches(volumes)}").loaded.value.apiserver.audit
    assert (audit.policy_file, audit.log_file) == (str(Path.cwd() / "audit/policy.yaml"), "/logs/audit")


def test_the_scheduler_config_is_read_through_volumes_and_mounts(tmp_path: Path):
    scheduler = "{extraArgs: {config: /pod/s.yaml}, extraVolumes: [{hostPath: /node, mountPath: /pod}]}"
    text = patches(f"{{kind: ClusterConfiguration, scheduler: {scheduler}}}")
    text += f"nodes: [{{extraMounts: [{{hostPath: {tmp_path}, containerPath: /node}}]}}]"
    document = configuration({"schedulerName": "batch"})
    (tmp_path / "s.yaml").write_text(json.dumps(document | {"clientConnection": {"kubeconfig": "/etc/s.conf"}}))
    result = translate(text)
    assert result.loaded.value.scheduler.config == document
    assert any("clientConnection: has no effect" in warning for warning in result.warnings)
    (tmp_path / "s.yaml").write_text(json.dumps(document | {"extenders": [{"filterVerb": "filter"}]}))
    with pytest.raises(KindError, match=r"s\.yaml: extenders: Kubus does not support"):
        translate(text)


def test_gates_and_apis_are_switched():
    text = "featureGates: {DynamicResourceAllocation: true}\nruntimeConfig: {resource.k8s.io/v1beta2: true}"
    feature_set = translate(text, "kindest/node:v1.33.0").loaded.value.feature_set
    assert feature_set.serves("resource.k8s.io/v1beta2", "resourceclaims")


def test_registries_come_from_patches_and_hosts_files(tmp_path: Path):
    (tmp_path / "quay.io").mkdir()
    (tmp_path / "quay.io/hosts.toml").write_text('[host."https://cache.example"]\nca = "ca.crt"')
    text = containerd(
        f'[{CRI}.registry.mirrors."docker.io"]\nendpoint = ["https://mirror.example"]',
        f'[{CRI}.registry.mirrors."localhost:5005"]\nendpoint = ["http://kind-registry:5000"]',
        f'[{CRI}.registry.mirrors."plain.example"]\nendpoint = ["http://plain.example"]',
        f'[{CRI}.registry.configs."plain.example".tls]\ninsecure_skip_verify = true',
    )
    nodes = f"nodes: [{{extraMounts: [{{hostPath: {tmp_path}, containerPath: /etc/containerd/certs.d}}]}}]"
    assert translate(text + nodes).settings["registries"] == {
        "localhost:5001": {},
        "docker.io": {"mirrors": ["https://mirror.example"]},
        "localhost:5005": {"mirrors": [], "plain_http": True},
        "plain.example": {"mirrors": [], "plain_http": True},
        "quay.io": {"mirrors": ["https://cache.example"]},
        "cache.example": {"ca_file": f"{tmp_path}/quay.io/ca.crt"},
    }


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("networking: {ipFamily: ipv6, kubeProxyMode: ipvs}", "ipFamily: .*\n.*kubeProxyMode: "),
        ("networking: {ipFamily: ipv6}", "ipFamily: .*use dual"),
        ("networking: {dnsSearch: []}", "dnsSearch: .*dnsConfig"),
        ("networking: {podSubnet: nonsense}", "podSubnet: "),
        ("nodes: [{role: worker}]", "at least one control-plane"),
        ("nodes: [{extraMount: []}]", "kind.yaml:3: .*did you mean extraMounts"),
        ("nodes: [{image: 'custom:v1.33.0'}]", r"nodes\[0\].image: .*use kindest/node"),
        ("nodes: [{image: 'kindest/node:v1.33.0'}, {image: 'kindest/node:v1.34.0'}]", "same Kubernetes version"),
        ("nodes: [{extraMounts: [{hostPath: a, containerPath: /var/lib/kubelet/config.json}]}]", "pull Secret"),
        ("nodes: [{labels: {a: 'b c'}}]", "not a valid label value"),
        ("nodes: [{extraPortMappings: [{containerPort: 1, protocol: sctp}]}]", "extraPortMappings.*TCP or UDP"),
        ("nodes: [{extraPortMappings: [{containerPort: 1, listenAddress: '::'}]}]", "extraPortMappings.*IPv4"),
        ("featureGates: {Unheard: true}", "featureGates: .*Unheard"),
        ("runtimeConfig: {apps/v1: false}", "runtimeConfig: .*apps/v1"),
        (apiserver_flags("{unheard: a}"), "apiServer.extraArgs.unheard: "),
        (apiserver_flags("{authorization-mode: AlwaysAllow}"), "use Node,RBAC"),
        (apiserver_flags("{enable-admission-plugins: 'NodeRestriction,Unheard'}"), "have Unheard"),
        (apiserver_flags("{oidc-ca-file: /ca.crt}"), "oidc-ca-file: .*extraMounts"),
        (apiserver_flags("[{name: v, value: 1}, {name: v, value: 2}]"), "repeats a flag"),
        (patches("{kind: InitConfiguration, skipPhases: [addon/coredns]}"), "skipPhases: "),
        (apiserver_flags("{disable-admission-plugins: 'AlwaysPullImages,PodSecurity'}"), "disable PodSecurity;"),
        (apiserver_flags("{default-unreachable-toleration-seconds: 5}"), "the same value"),
        (apiserver_flags("{request-timeout: 1s}"), "request-timeout: "),
        (controller_flags("{controllers: '*,-unheard'}"), "cannot disable unheard"),
        (controller_flags("{leader-elect: perhaps}"), "leader-elect: expected true or false"),
        (controller_flags("{terminated-pod-gc-threshold: '5'}"), "use 12500"),
        (apiserver_flags("{service-account-max-token-expiration: 1h}"), "max-token-expiration: "),
        (kubelet("cpuManagerPolicy: static"), "cpuManagerPolicy: .*use none"),
        (kubelet("containerLogMaxSize: large"), "container_log_max_size: expected a size"),
        (kubelet("containerLogMaxFiles: 1"), "container_log_max_files: expected 2 to"),
        (kubelet("nodeStatusMaxImages: -2"), "node_status_max_images: expected -1 to"),
        (kubelet("containerRuntimeEndpoint: unix:///run/crio/crio.sock"), "does not listen on /run/crio/crio.sock"),
        (containerd("[grpc]\naddress = '/run/a/b.sock'"), "does not listen on /run/containerd/containerd.sock"),
        (containerd("[grpc]\naddress = '/a/../b.sock'") + kubelet("containerRuntimeEndpoint: /a/../b.sock"), "a path"),
        (patches("{kind: ClusterConfiguration, kubernetesVersion: v1.33.1}"), "kubernetesVersion: .*node image"),
        ("featureGates: {CompositePodGroup: true}", "CompositePodGroup cannot be enabled"),
        (patches("{kind: ClusterConfiguration, apiServer: {extraEnvs: [{name: SSL_CERT_FILE}]}}"), "extraEnvs: "),
        (containerd(f"[{CRI}]\nenable_cdi = false"), "enable_cdi: "),
        ("featureGates: {AllAlpha: true}", "AllAlpha"),
        (f"name: {'n' * 50}", "at most 63"),
        (patches("a: ["), r"kubeadmConfigPatches\[0\]: "),
        (containerd("["), r"containerdConfigPatches\[0\]: "),
        (containerd(f"[{CRI}.containerd.runtimes.gvisor]\nruntime_type = 'a'"), "gvisor.runtime_type: "),
        (containerd(f"[{CRI}.registry.configs.a.auth]\npassword = 'hunter2'"), "auth.password: "),
        ("containerdConfigPatchesJSON6902: ['[]']", "containerdConfigPatchesJSON6902: "),
    ],
)
def test_a_rejection_names_the_setting(text: str, message: str):
    with pytest.raises((KindError, ConfigError), match=message) as raised:
        translate(text)
    assert "hunter2" not in str(raised.value)


@pytest.mark.parametrize(
    "text",
    [
        patches("{kind: ClusterConfiguration, apiVersion: kubeadm.k8s.io/v1beta2, networking: {dnsDomain: a}}"),
        patches("{kind: KubeletConfiguration, cgroupDriver: systemd}"),
        apiserver_flags("{audit-log-maxage: 1}"),
        apiserver_flags("{enable-aggregator-routing: 'true'}"),
        apiserver_flags("{request-timeout: 5m}"),
        controller_flags("{concurrent-job-syncs: '50'}"),
        controller_flags("{leader-elect: 'false'}"),
        controller_flags("{terminated-pod-gc-threshold: '0'}"),
        controller_flags("{deployment-controller-sync-period: 10s}"),
        apiserver_flags("{service-account-max-token-expiration: 168h}"),
        kubelet("syncFrequency: 5s"),
        kubelet("MaxPods: 5"),
        "featureGates: {NodeSwap: true}",
        patches("{kind: ClusterConfiguration, etcd: {local: {extraArgs: {listen-metrics-urls: 'http://[::]:2381'}}}}"),
        patches("{kind: ClusterConfiguration, nodeRegistration: {name: misplaced}}"),
        patches("{kind: InitConfiguration, skipPhases: [preflight]}"),
        "featureGates: {EventedPLEG: true}",
        "featureGates: {InPlacePodVerticalScalingAllocatedStatus: true}",
        containerd(f"[{CRI}.containerd]\ndiscard_unpacked_layers = false"),
        containerd(f"[{CRI}.registry]\nconfig_path = '/etc/registries'"),
    ],
)
def test_a_setting_without_effect_gets_a_warning(text: str):
    result = translate(text)
    assert len(result.warnings) == 1 and result.settings == translate("").settings


@pytest.mark.parametrize(
    "text",
    [
        apiserver_flags("{anonymous-auth: true, disable-admission-plugins: 'AlwaysPullImages,AlwaysDeny'}"),
        kubelet("cpuManagerPolicy: none, resolvConf: /etc/resolv.conf, authentication: {webhook: {enabled: true}}"),
        containerd(f"[{CRI}]\nenable_cdi = true"),
        "featureGates: {AllAlpha: false}",
        patches("{kind: InitConfiguration, nodeRegistration: {criSocket: unix:///var/run/containerd/containerd.sock}}"),
        patches(f"{{kind: ClusterConfiguration, kubernetesVersion: v{DEFAULT_VERSION}.1, proxy: {{disabled: false}}}}"),
    ],
)
def test_a_setting_that_describes_kubus_needs_no_warning(text: str):
    result = translate(text)
    assert result.warnings == [] and result.settings == translate("").settings


def test_two_flags_can_share_a_key():
    tolerations = "default-not-ready-toleration-seconds: 7, default-unreachable-toleration-seconds: 7"
    config = translate(apiserver_flags(f"{{max-mutating-requests-inflight: 50, {tolerations}}}")).loaded.value
    assert (config.apiserver.max_requests_inflight, config.controllers.pod_eviction_toleration_s) == (450, 7)


def test_controllers_have_their_upstream_names():
    names = "*,bootstrapsigner,-ttl,-garbagecollector,-podgc,-replicationcontroller-controller,-job-controller"
    disabled = translate(controller_flags(f"{{controllers: '{names}'}}")).loaded.value.controllers.disabled
    assert disabled == ["garbage-collector", "pod-garbage-collector", "replication", "job"]


def test_controllers_have_their_own_accounts_unless_a_flag_says_otherwise():
    texts = ("", controller_flags("{use-service-account-credentials: 'false'}"))
    assert [translate(text).loaded.value.controllers.use_service_account_credentials for text in texts] == [True, False]


def test_a_kubelet_flag_overrides_the_field():
    flag = "{kind: InitConfiguration, nodeRegistration: {kubeletExtraArgs: {max-pods: '9'}}}"
    fields = "{kind: KubeletConfiguration, maxPods: 7, nodeLeaseDurationSeconds: 8, resolvConf: /etc/pods/resolv.conf}"
    nodes = "nodes: [{extraMounts: [{hostPath: /dns, containerPath: /etc/pods, selinuxRelabel: true}]}]"
    config = translate(patches(flag, fields) + nodes).loaded.value.nodes["kind-control-plane"].kubelet
    assert (config.max_pods, config.lease_renew_s, config.resolv_conf) == (9, 2, "/dns/resolv.conf")


def test_an_empty_host_path_is_the_working_directory():
    result = translate("nodes: [{extraMounts: [{hostPath: , containerPath: /source}]}]")
    assert result.loaded.value.nodes["kind-control-plane"].mounts[0].host_path == str(Path.cwd())
    assert "working directory" in result.warnings[0]


def test_certificate_names_add_up():
    patch = "{kind: ClusterConfiguration, apiServer: {certSANs: [%s]}}"
    assert translate(patches(patch % "a", patch % "b")).loaded.value.apiserver.extra_names == ["a", "b"]


def test_one_run_names_all_problems():
    text = """
nods: []
networking: {ipFamily: ipv5, apiServerPort: 70000}
featureGates: {First: true, Second: true, SidecarContainers: false}
runtimeConfig: {third/v1: true, fourth/v1: true}
nodes: [{role: worker, labels: {fifth: 'a b', sixth: 'a b'}, extraMounts: [{hostPath: a}]}]
"""
    with pytest.raises(KindError) as raised:
        translate(text + apiserver_flags("{seventh: a}"))
    expected = ["nods", "ipv5", "containerPath", "control-plane", "seventh", "First", "Second", "SidecarContainers",
                "fourth", "third", "70000", "fifth", "sixth"]  # fmt: skip
    for word, line in zip(expected, str(raised.value).splitlines()[1:], strict=True):
        assert word in line


def test_the_longest_name_that_works_in_kind_is_accepted(tmp_path: Path):
    node = f"{'n' * 49}-control-plane"
    assert node in translate(f"name: {'n' * 49}").loaded.value.nodes
    assert len(f"{containerd_paths(tmp_path, node).socket}.ttrpc") <= CONTAINERD_SOCKET_PATH_MAX


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (containerd("a." * 30_000 + "a = 1"), "more than 64 dots"),
        (containerd("a = " + "{a = " * 40 + "1" + "}" * 40), "nested too deeply"),
        (json_patch(*({"op": "copy", "from": "/apiServer", "path": f"/apiServer/{n}"} for n in range(15))), "expands"),
        (json_patch(*[{"op": "copy", "from": "/apiServer", "path": "/apiServer/a"}] * 270), "nested too deeply"),
        (kubelet(f"a: {'x' * 50_000}") + f"nodes: [{'{}, ' * 20}]", "expands"),
        (patches(f"{{a: &a [{'1, ' * 20}], b: &b [{'*a, ' * 20}], c: [{'*b, ' * 20}]}}"), "more than 2000"),
    ],
    ids=["dots", "tables", "copies", "depth", "nodes", "aliases"],
)
def test_a_small_config_cannot_cause_much_work(text: str, message: str):
    with pytest.raises(KindError, match=message):
        translate(text)


def test_a_setting_is_in_one_table():
    tables = (settings.RULES, settings.FILES, unapplied.FIXED, unapplied.WITHOUT_EFFECT, unapplied.WITHOUT_EFFECT_IF)
    names = [name for table in tables for name in table]
    assert len(names) == len(set(names))


def test_the_documented_settings_override_the_translation(tmp_path: Path):
    (file := tmp_path / "settings.yaml").write_text(*examples("kind.md", "Add Kubus settings"))
    config = translate("", KUBUS_KIND_SETTINGS=str(file)).loaded.value
    assert config.load_balancer.enabled and config.private_host_paths
    assert config.registries.keys() == {"docker.io", "localhost:5001"}


def test_a_docker_network_is_rejected():
    with pytest.raises(KindError, match="KIND_EXPERIMENTAL_DOCKER_NETWORK"):
        translate("", KIND_EXPERIMENTAL_DOCKER_NETWORK="shared")


def test_every_rule_names_a_config_key_and_tolerates_a_wrong_type():
    def as_patch(name: str, value: object) -> str:
        kind, *keys = (f"InitConfiguration.{name}" if name[0].islower() else name).split(".")
        for key in reversed(keys):
            value = {key: value}
        return patches(json.dumps({"kind": kind} | value))

    for name in (*settings.RULES, *unapplied.WITHOUT_EFFECT_IF):
        with contextlib.suppress(KindError, ConfigError):
            translate(as_patch(name, [{"a": []}]))
        try:
            translate(as_patch(name, "1"))
        except (KindError, ConfigError) as error:
            assert "unknown key" not in str(error), name


@pytest.mark.parametrize(
    "patch",
    ["kind: InitConfiguration, skipPhases: [addon/kube-proxy]", "kind: ClusterConfiguration, proxy: {disabled: true}"],
)
def test_kubeadm_can_leave_out_the_service_proxy(patch: str):
    result = translate(patches(f"{{{patch}}}"))
    assert result.warnings == [] and result.settings == translate("networking: {kubeProxyMode: none}").settings


def test_the_pod_network_and_the_service_proxy_can_be_left_out():
    config = translate("networking: {disableDefaultCNI: true, kubeProxyMode: none}").loaded.value
    assert (config.network.builtin_cni, config.proxy.services) == (False, False)


def test_optional_admission_plugins_are_enabled():
    plugins = ["ExtendedResourceToleration", "PodNodeSelector", "PodTolerationRestriction"]
    translated = translate(apiserver_flags(f"{{enable-admission-plugins: 'NodeRestriction,{','.join(plugins)}'}}"))
    assert translated.loaded.value.apiserver.enable_admission_plugins == plugins


def test_files_of_admission_plugins_are_found_through_the_mounts(tmp_path):
    plugins = [{"name": "PodNodeSelector", "path": "/etc/policies/a.yaml"}, {"name": "PodSecurity", "path": "b.yaml"}]
    header = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration"}
    (tmp_path / "admission.yaml").write_text(json.dumps(header | {"plugins": plugins}))
    nodes = f"nodes: [{{extraMounts: [{{hostPath: {tmp_path}, containerPath: /etc/policies}}]}}]\n"
    flags = apiserver_flags("{admission-control-config-file: /etc/policies/admission.yaml}")
    admission = translate(nodes + flags).loaded.value.apiserver.admission
    assert [each["path"] for each in admission.config["plugins"]] == [f"{tmp_path}/a.yaml", f"{tmp_path}/b.yaml"]
