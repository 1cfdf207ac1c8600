"""Tests for admission settings: cluster-wide Pod Security, exemptions and optional plugins."""

import re
from pathlib import Path

import msgspec
import pytest

from kubus.actors.apiserver.admission.plugins.settings import AdmissionSettings, load_admission_settings
from kubus.actors.apiserver.authentication.config_files import InvalidConfigurationError
from kubus.actors.apiserver.request.call import AUTHENTICATED, SYSTEM_MASTERS_GROUP, Identity
from kubus.api.config import AccessConfig, ApiServerConfig
from tests.actors.apiserver.api_harness import pod, with_account, with_api
from tests.support.pages import ROOT

PODS = "/api/v1/namespaces/{}/pods"
PRIVILEGED = [{"name": "c", "image": "i", "imagePullPolicy": "Never", "securityContext": {"privileged": True}}]
EXEMPT = {"usernames": ["bob"], "namespaces": ["exempt"], "runtimeClasses": ["sandboxed"]}


def configuration(**pod_security) -> dict:
    own = {"apiVersion": "pod-security.admission.config.k8s.io/v1", "kind": "PodSecurityConfiguration", **pod_security}
    plugins = [{"name": "PodSecurity", "configuration": own}]
    return {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration", "plugins": plugins}


def section(plugin: str, **fields) -> dict:
    own = {"apiVersion": f"{plugin.lower()}.admission.k8s.io/v1alpha1", "kind": "Configuration", **fields}
    return configuration() | {"plugins": [{"name": plugin, "configuration": own}]}


def settings(source: dict | None = None, *plugins: str) -> AdmissionSettings:
    admission = None if source is None else AccessConfig(config=source)
    return load_admission_settings(
        ApiServerConfig(admission=admission, enable_admission_plugins=list(plugins)), Path("/nowhere")
    )


@pytest.mark.parametrize(
    ("source", "wrong"),
    [
        (configuration(defaults={"enforce": "strict"}), "defaults.enforce: 'strict' must be one of"),
        (configuration(defaults={"enforce-version": "1.30"}), "defaults.enforce-version: '1.30' must be"),
        (configuration(defaults={"allow": "all"}), "defaults: unknown field allow"),
        (configuration(exemptions={"namespaces": ["A_b"]}), r"exemptions.namespaces\[0\]: 'A_b'"),
        (configuration(exemptions={"usernames": "bob"}), "exemptions.usernames: expected a list"),
        (configuration() | {"plugins": [{"name": "Quota"}]}, r"plugins\[0\].name: 'Quota' cannot be configured"),
        (configuration() | {"kind": "Other"}, "expected apiserver.config.k8s.io/v1, kind AdmissionConfiguration"),
        (section("PodNodeSelector", podNodeSelectorPluginConfig={"web": "a"}), r"Config.web: invalid selector: \[a\]"),
        (section("PodNodeSelector", podNodeSelectorPluginConfig={"web": 1}), "Config: Expected `str"),
        (section("PodNodeSelector", web="a=b"), "unknown field web"),
        (section("PodTolerationRestriction", whitelist=[{"value": "a"}]), r"whitelist\[0\].operator: Invalid value"),
        (section("PodTolerationRestriction", default=[{"name": "a"}]), "default: .* unknown field `name`"),
        (section("EventRateLimit", limits=[{"type": "Server", "qps": 0, "burst": 1}]), r"limits: .* >= 1 .*\[0\].qps"),
    ],
)
def test_invalid_admission_configuration_names_the_field(source, wrong):
    with pytest.raises(InvalidConfigurationError, match=wrong):
        settings(source)


@pytest.mark.parametrize("source", [None, section("EventRateLimit", limits=[])])
def test_event_rate_limit_needs_limits(source):
    with pytest.raises(InvalidConfigurationError, match="EventRateLimit needs limits"):
        settings(source, "EventRateLimit")


def test_the_documented_configuration_is_valid():
    (text,) = re.findall(r"```yaml\n(.+?)```", (ROOT / "docs/reference/admission.md").read_text(), re.S)
    found = load_admission_settings(msgspec.convert(msgspec.yaml.decode(text)["apiserver"], ApiServerConfig), ROOT)
    assert found.node_selectors["web"] == {"kubernetes.io/os": "linux", "disk": "ssd"}
    assert [limit.max_buckets for limit in found.event_limits] == [4096, 2000]


def test_the_configuration_of_a_plugin_may_be_a_file(tmp_path):
    own = configuration(defaults={"enforce": "baseline"})["plugins"][0]["configuration"]
    (tmp_path / "pods.yaml").write_bytes(msgspec.yaml.encode(own))
    source = configuration() | {"plugins": [{"name": "PodSecurity", "path": "pods.yaml"}]}
    found = load_admission_settings(ApiServerConfig(admission=AccessConfig(config=source)), tmp_path)
    assert str(found.pod_security.defaults) == "enforce=baseline:latest"
    (tmp_path / "admission.yaml").write_bytes(msgspec.yaml.encode(source))
    in_file = ApiServerConfig(admission=AccessConfig(config_file=str(tmp_path / "admission.yaml")))
    found = load_admission_settings(in_file, tmp_path / "data")
    assert str(found.pod_security.defaults) == "enforce=baseline:latest"


@with_api()
async def test_cluster_wide_pod_security_defaults_apply(api):
    api.server.admission = settings(configuration(defaults={"enforce": "baseline"}, exemptions=EXEMPT))
    for namespace in ("exempt", "held", "open"):
        labels = {"pod-security.kubernetes.io/enforce": "privileged"} if namespace == "open" else {}
        metadata = {"name": namespace, "labels": labels}
        await api.must("POST", "/api/v1/namespaces", {"kind": "Namespace", "apiVersion": "v1", "metadata": metadata})
        await with_account(api, namespace)
    runtime_class = {"kind": "RuntimeClass", "apiVersion": "node.k8s.io/v1", "metadata": {"name": "sandboxed"}}
    await api.must("POST", "/apis/node.k8s.io/v1/runtimeclasses", runtime_class | {"handler": "x"})
    await api.server.barrier.wait_until_fresh()
    wanted = pod("p", containers=PRIVILEGED)
    status, answer = await api.post(PODS.format("held"), wanted)
    assert status == 403 and 'violates PodSecurity "baseline:latest": privileged' in answer["message"]
    bob = Identity("bob", (SYSTEM_MASTERS_GROUP, AUTHENTICATED))
    assert (await api.post(PODS.format("held"), wanted, identity=bob))[0] == 201
    assert (await api.post(PODS.format("held"), pod("q", containers=PRIVILEGED, runtimeClassName="sandboxed")))[
        0
    ] == 201
    for namespace in ("exempt", "open"):
        assert (await api.post(PODS.format(namespace), wanted))[0] == 201, namespace


@with_api()
async def test_exempt_namespace_ignores_pod_security_labels(api):
    api.server.admission = settings(configuration(exemptions=EXEMPT))
    await api.must(
        "POST", "/api/v1/namespaces", {"kind": "Namespace", "apiVersion": "v1", "metadata": {"name": "exempt"}}
    )
    labels = {"pod-security.kubernetes.io/enforce": "restricted"}
    patch = {"metadata": {"labels": labels}}
    answer = await api.raw("PATCH", "/api/v1/namespaces/exempt", patch, content_type="application/merge-patch+json")
    ignored = "the policy (enforce=restricted:latest, warn=restricted:latest) will be ignored"
    assert answer.warnings == [f'namespace "exempt" is exempt from Pod Security, and {ignored}']


@with_api()
async def test_images_are_always_pulled(api):
    api.server.admission = settings(None, "AlwaysPullImages")
    await with_account(api)
    volumes = [{"name": "v", "image": {"reference": "r", "pullPolicy": "Never"}}]
    init = [{"name": "i", "image": "i", "imagePullPolicy": "IfNotPresent"}]
    wanted = pod("p", containers=PRIVILEGED, initContainers=init, volumes=volumes)
    made = await api.must("POST", PODS.format("default"), wanted)
    assert {one["imagePullPolicy"] for one in made["spec"]["containers"] + made["spec"]["initContainers"]} == {"Always"}
    assert made["spec"]["volumes"][0]["image"]["pullPolicy"] == "Always"
    made["spec"]["ephemeralContainers"] = [{"name": "e", "image": "e", "imagePullPolicy": "Never"}]
    changed = await api.must("PUT", PODS.format("default") + "/p/ephemeralcontainers", made)
    assert changed["spec"]["ephemeralContainers"][0]["imagePullPolicy"] == "Always"


@with_api()
async def test_deny_service_external_ips_rejects_new_addresses(api):
    services = "/api/v1/namespaces/default/services"
    service = {"kind": "Service", "apiVersion": "v1", "metadata": {"name": "old"}}
    service["spec"] = {"ports": [{"port": 80}], "externalIPs": ["192.0.2.1"]}
    await api.must("POST", services, service)
    api.server.admission = settings(None, "DenyServiceExternalIPs")
    status, answer = await api.post(services, service | {"metadata": {"name": "new"}})
    assert status == 403
    assert answer["message"] == 'services "new" is forbidden: Use of external IPs is denied by admission control'
    assert (await api.patch(f"{services}/old", {"metadata": {"labels": {"a": "b"}}}))[0] == 200
    assert (await api.patch(f"{services}/old", {"spec": {"externalIPs": ["192.0.2.1", "192.0.2.2"]}}))[0] == 403
    assert (await api.patch(f"{services}/old", {"spec": {"externalIPs": []}}))[0] == 200
