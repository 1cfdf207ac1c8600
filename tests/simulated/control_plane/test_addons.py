"""The objects of kind that scripts read and wait for, and the handover of cluster DNS to CoreDNS."""

import asyncio
import functools
from typing import Any
from unittest import mock

import msgspec
import pytest
import yaml

from kubus.actors.apiserver.addons import setup as addon_setup
from kubus.actors.apiserver.addons.setup import AddonSetup
from kubus.actors.apiserver.request.call import Identity
from kubus.actors.apiserver.resources.apply.request import APPLY_MEDIA_TYPE
from kubus.actors.apiserver.resources.bootstrap.system_objects import ensure_system_objects, send_loopback_request
from kubus.actors.kubelet.actor_pods import objects as actor_pods
from kubus.api.cluster_dns import is_builtin_dns
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.network_config import NetworkConfig
from kubus.api.objects.rollout import is_rolled_out
from kubus.cluster.machine.simulate import with_simulated_nodes
from kubus.runtime.problems import current_problems
from kubus.runtime.supervisor.messages import ActorRuns, Run
from tests.actors.apiserver.api_harness import Api, serving
from tests.support.in_process import StartCluster
from tests.support.polling import until

Object = dict[str, Any]

NODES = {"m1": NodeConfig(["state", "apiserver", "controller-manager"]), "w1": NodeConfig(["kubelet", "proxy", "dns"])}
KIND = ClusterConfig(NODES, kind_name="dev", mirror_pods=True)
ADDRESS = ("10.0.0.1", 6443)
CORE, APPS = "/api/v1/namespaces/kube-system", "/apis/apps/v1/namespaces/kube-system"
COREFILE, COREDNS, KUBE_DNS = f"{CORE}/configmaps/coredns", f"{APPS}/deployments/coredns", f"{CORE}/services/kube-dns"
RBAC, JSON = "/apis/rbac.authorization.k8s.io/v1/namespaces/kube-system", "application/json"
SELECTOR = {"app.kubernetes.io/instance": "coredns", "k8s-app": "coredns"}
DNS_PORTS = [{"name": "udp-53", "port": 53, "protocol": "UDP", "targetPort": 1053}]


async def start(api: Api, config: ClusterConfig = KIND, refused: str = "") -> bool:
    """Run the startup steps of an API server, in which writes to the path `refused` fail."""

    async def write(method: str, path: str, obj: Object) -> tuple[int, str]:
        return (500, "no") if path == refused else await send_loopback_request(api.handler, method, path, obj)

    api.server.config = config
    await ensure_system_objects(api.server, api.handler, ADDRESS)
    setup = AddonSetup(api.server, ADDRESS, write)
    await setup.run_once()
    await api.server.barrier.wait_until_fresh()
    return setup.is_complete


def with_api(test):
    async def run() -> None:
        async with serving() as api:
            await test(api)

    wrapper = functools.wraps(test)(lambda: asyncio.run(run()))
    del wrapper.__wrapped__
    return wrapper


@with_api
async def test_a_failing_write_is_a_problem_of_the_api_server_until_it_succeeds(api: Api):
    api.server.config = KIND
    await ensure_system_objects(api.server, api.handler, ADDRESS)
    quota = {"metadata": {"name": "none"}, "spec": {"hard": {"configmaps": "0"}}}
    await api.must("POST", f"{CORE}/resourcequotas", quota)
    await api.server.barrier.wait_until_fresh()
    setup = AddonSetup(api.server, ADDRESS, functools.partial(send_loopback_request, api.handler))
    with mock.patch.object(addon_setup, "RETRY_DELAY_S", 0.01):
        retrying = asyncio.create_task(setup.run_until_complete())
        await until(
            lambda: any("add-on: ConfigMap coredns: " in line and "quota" in line for line in current_problems())
        )
        await api.must("DELETE", f"{CORE}/resourcequotas/none")
        await retrying
    assert not any("add-on" in line for line in current_problems())


async def warnings_of(api: Api, method: str, path: str, body: Any = None, media_type: str = "") -> list[str]:
    media_type = media_type or ("application/merge-patch+json" if method == "PATCH" else "application/json")
    response = await api.raw(method, path, body, content_type=media_type)
    assert response.status < 300, response.body
    await api.server.barrier.wait_until_fresh()
    return list(response.warnings or ())


async def helm_apply(api: Api, path: str, kind: str, **fields: Any) -> Object:
    """Check the owner and apply without force, as Helm does."""
    metadata = (await api.must("GET", path))["metadata"]
    assert metadata["labels"]["app.kubernetes.io/managed-by"] == "Helm"
    assert [metadata["annotations"][f"meta.helm.sh/release-{key}"] for key in ("name", "namespace")] == [
        "coredns",
        "kube-system",
    ]
    own = {"name": metadata["name"], "labels": {"app.kubernetes.io/managed-by": "Helm", "k8s-app": "coredns"}}
    body = {"apiVersion": "apps/v1" if kind == "Deployment" else "v1", "kind": kind, "metadata": own, **fields}
    return await api.must("PATCH", f"{path}?fieldManager=helm", body, content_type=APPLY_MEDIA_TYPE)


@with_api
async def test_other_clusters_get_only_the_corefile_and_the_access_of_the_dns_server(api: Api):
    await start(api, ClusterConfig(NODES))
    assert (await api.must("GET", f"{APPS}/deployments"))["items"] == []
    assert "forward . /etc/resolv.conf" in (await api.must("GET", COREFILE))["data"]["Corefile"]
    edited = {"Corefile": ".:53 {\n}"}
    await api.patch(COREFILE, {"data": edited})
    await start(api, ClusterConfig(NODES))
    assert (await api.must("GET", COREFILE))["data"] == edited
    server = Identity("system:kube-dns", ())
    for query, status in (("fieldSelector=metadata.name=coredns", 200), ("", 403)):
        assert (await api.get(f"{CORE}/configmaps?{query}", identity=server))[0] == status


@with_api
async def test_role_of_an_earlier_release_gets_access_to_kube_dns(api: Api):
    role, listing = f"{RBAC}/roles/kubus:dns", f"{CORE}/configmaps?fieldSelector=metadata.name=kube-dns"
    server = Identity("system:kube-dns", ())
    await start(api)
    created = await api.must("GET", role)
    assert await start(api) and await api.must("GET", role) == created
    await warnings_of(api, "PATCH", role, {"rules": [created["rules"][0] | {"resourceNames": ["coredns"]}]})
    assert (await api.get(listing, identity=server))[0] == 403
    assert await start(api)
    assert (await api.get(listing, identity=server))[0] == 200


@with_api
async def test_corefile_that_restricts_clients_is_refused(api: Api):
    await start(api)
    for directive in ("acl {\nblock net 10.0.0.0/8\n}", "view inner {\nexpr incidr(client_ip(), '10.0.0.0/8')\n}"):
        code, status = await api.patch(COREFILE, {"data": {"Corefile": f".:53 {{\n}}\n.:53 {{\n{directive}\n}}"}})
        assert code == 422 and f'cannot restrict clients with "{directive.split()[0]}"' in status["message"]


@with_api
async def test_unusable_keys_of_kube_dns_get_a_warning(api: Api):
    await start(api)
    valid = {"metadata": {"name": "kube-dns"}, "data": {"stubDomains": '{"a.test": ["10.0.0.1"]}'}}
    assert await warnings_of(api, "POST", f"{CORE}/configmaps", valid) == []
    edit = {"data": {"upstreamNameservers": '["ns.test"]', "federations": "{}"}}
    invalid, unknown = await warnings_of(api, "PATCH", f"{CORE}/configmaps/kube-dns", edit)
    assert invalid.startswith("upstreamNameservers: expected an IP address") and "keeps its previous" in invalid
    assert unknown.startswith("federations: the built-in DNS server ignores")
    assert await warnings_of(api, "DELETE", f"{CORE}/configmaps/kube-dns") == []


@with_api
async def test_stub_domain_in_the_cluster_domain_gets_a_warning(api: Api):
    await start(api)
    stubs = '{"Cluster.Local.": ["::1"], "a.cluster.local": ["::1"], "mycluster.local": ["::1"], "local": ["::1"]}'
    body = {"metadata": {"name": "kube-dns"}, "data": {"stubDomains": stubs}}
    (warning,) = await warnings_of(api, "POST", f"{CORE}/configmaps", body)
    assert warning.startswith("stubDomains: Cluster.Local., a.cluster.local: has no effect")


@pytest.mark.parametrize("method", ["POST", "PATCH"])
def test_only_the_default_corefile_gives_way_to_a_creation_or_an_apply_without_force(method):
    async def write(api: Api, manager: str, identity: Identity | None = None) -> int:
        body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "coredns"}}
        body["data"] = {"Corefile": f".:53 {{\n}} # {manager}"}
        path, media_type = (COREFILE, APPLY_MEDIA_TYPE) if method == "PATCH" else (f"{CORE}/configmaps", JSON)
        response = await api.raw(
            method, f"{path}?fieldManager={manager}", body, content_type=media_type, identity=identity
        )
        return response.status

    @with_api
    async def in_a_plain_cluster(api: Api) -> None:
        await start(api, ClusterConfig(NODES))
        rule = {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["create"]}
        await api.must("POST", f"{RBAC}/roles", {"metadata": {"name": "creator"}, "rules": [rule]})
        binding = {"roleRef": {"kind": "Role", "name": "creator"}, "subjects": [{"kind": "User", "name": "creator"}]}
        await api.must("POST", f"{RBAC}/rolebindings", {"metadata": {"name": "creator"}, **binding})
        await api.server.barrier.wait_until_fresh()
        assert await write(api, "creator", Identity("creator", ())) == (409 if method == "POST" else 403)
        assert await write(api, "first") == (201 if method == "POST" else 200)
        assert await write(api, "second") == 409
        assert (await api.must("GET", COREFILE))["data"]["Corefile"].endswith("# first")

    @with_api
    async def in_a_cluster_of_kind(api: Api) -> None:
        await start(api)
        assert await write(api, "first") == 409

    in_a_plain_cluster()
    in_a_cluster_of_kind()


@with_api
async def test_objects_of_kind_are_created_once_and_descriptions_follow_the_config(api: Api):
    assert not await start(api, refused=f"{APPS}/daemonsets")
    assert await start(api)
    await api.must("DELETE", f"{APPS}/daemonsets/kindnet")
    await api.patch(f"{CORE}/configmaps/kube-proxy", {"data": {"note": "edited"}})
    await start(api)
    assert [each["metadata"]["name"] for each in (await api.must("GET", f"{APPS}/daemonsets"))["items"]] == [
        "kube-proxy"
    ]
    assert "note" in (await api.must("GET", f"{CORE}/configmaps/kube-proxy"))["data"]
    await start(api, msgspec.structs.replace(KIND, kind_name="1.0", network=NetworkConfig("10.9.0.0/16")))
    found = yaml.safe_load((await api.must("GET", f"{CORE}/configmaps/kubeadm-config"))["data"]["ClusterConfiguration"])
    assert (found["clusterName"], found["networking"]["podSubnet"]) == ("1.0", "10.9.0.0/16")


@with_api
async def test_system_workloads_follow_the_type_of_nodes_and_the_config(api: Api):
    real = ClusterConfig(NODES, mirror_pods=True, system_workloads=True)
    built_in = {"coredns": "kubus.local/dns:built-in", "kube-proxy": "kubus.local/proxy:built-in"}
    simulated = (with_simulated_nodes(real), {"coredns": "kubus.local/dns:simulated"})
    for config, images in (simulated, (real, built_in), (ClusterConfig(NODES), {}), (real, built_in), simulated):
        assert await start(api, config)
        lists = [await api.must("GET", f"/apis/apps/v1/{kind}") for kind in ("deployments", "daemonsets")]
        assert images == {
            each["metadata"]["name"]: each["spec"]["template"]["spec"]["containers"][0]["image"]
            for listed in lists
            for each in listed["items"]
        }


@with_api
async def test_edits_without_effect_get_a_warning(api: Api):
    await start(api)
    restart = {"spec": {"template": {"metadata": {"annotations": {"kubectl.kubernetes.io/restartedAt": "now"}}}}}
    for method, path, body, expected in (
        ("PATCH", COREDNS, restart, "restarting it has no effect"),
        ("PATCH", f"{COREDNS}/scale", {"spec": {"replicas": 0}}, "scaling"),
        ("PATCH", f"{APPS}/daemonsets/kindnet", restart, "built-in Pod network"),
        ("DELETE", f"{APPS}/daemonsets/kube-proxy", None, "keeps running"),
        ("PATCH", f"{CORE}/configmaps/kube-proxy", {"data": {"config.conf": "mode: ipvs"}}, "only describes"),
        ("DELETE", f"{CORE}/configmaps/kubeadm-config", None, "only describes"),
        ("PATCH", COREFILE, {"data": {"Corefile": ".:53 {"}}, "line 1: the block has no closing"),
    ):
        (warning,) = await warnings_of(api, method, path, body)
        assert expected in warning
    assert await warnings_of(api, "PATCH", COREDNS, {"metadata": {"labels": {"a": "b"}}}) == []


@with_api
async def test_the_corefile_is_checked_only_while_the_built_in_server_answers(api: Api):
    await start(api)
    text = (await api.must("GET", COREFILE))["data"]["Corefile"]

    async def insert(line: str) -> list[str]:
        return await warnings_of(
            api, "PATCH", COREFILE, {"data": {"Corefile": text.replace("ready", f"ready\n{line}")}}
        )

    assert await insert("rewrite name a.test b.test") == []
    assert await insert("log") == ['Corefile:7: "log" has no effect: the built-in DNS server does not support it']
    await warnings_of(api, "PATCH", KUBE_DNS, {"spec": {"selector": SELECTOR}})
    assert await insert("debug") == []


@with_api
async def test_helm_replaces_the_objects_of_the_built_in_server_without_force(api: Api):
    await start(api)
    assert is_builtin_dns(await api.must("GET", KUBE_DNS))
    assert (await api.patch(COREDNS, {"spec": {"selector": {"matchLabels": None, "matchExpressions": [
        {"key": "k8s-app", "operator": "Exists"}]}}}))[0] == 422  # fmt: skip
    await warnings_of(api, "PATCH", COREDNS, {"spec": {"replicas": 3}})
    await warnings_of(api, "PATCH", f"{COREDNS}/scale", {"spec": {"replicas": 2}})
    await helm_apply(api, COREFILE, "ConfigMap", data={"Corefile": ".:1053 {\n}"})
    service = await helm_apply(api, KUBE_DNS, "Service", spec={"selector": SELECTOR, "ports": DNS_PORTS})
    assert (is_builtin_dns(service), service["spec"]["clusterIP"]) == (False, "10.96.0.10")
    assert service["spec"]["ports"] == DNS_PORTS
    template = {"metadata": {"labels": SELECTOR}, "spec": {"containers": [{"name": "coredns", "image": "coredns:1"}]}}
    deployment = await helm_apply(
        api, COREDNS, "Deployment", spec={"replicas": 1, "selector": {"matchLabels": SELECTOR}, "template": template}
    )
    assert deployment["spec"]["selector"] == {"matchLabels": SELECTOR}
    assert (await api.patch(COREDNS, {"spec": {"selector": {"matchLabels": {"k8s-app": None}}}}))[0] == 422


@with_api
async def test_a_dns_server_can_ask_for_the_address_of_kube_dns(api: Api):
    await start(api)
    spec = {"clusterIP": "10.96.0.10", "selector": SELECTOR, "ports": DNS_PORTS}
    body = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "names"}, "spec": spec}
    assert (await api.post(f"{CORE}/services", {**body, "spec": {**spec, "ports": [{"port": 80}]}}))[0] == 422
    path = f"{CORE}/services/names?fieldManager=helm"
    (warning,) = await warnings_of(api, "PATCH", path, body, APPLY_MEDIA_TYPE)
    assert "stays with the Service kube-dns" in warning
    created = await api.must("GET", path)
    assert created["spec"]["clusterIP"] != "10.96.0.10"
    assert (await api.must("PATCH", path, body, content_type=APPLY_MEDIA_TYPE))["spec"] == created["spec"]


@pytest.mark.parametrize(
    ("metadata", "takes_over"),
    [
        ({"name": "coredns", "labels": {"kubernetes.io/cluster-service": "true"}}, True),
        ({"name": "names", "annotations": {"kubus.io/requested-cluster-ip": "10.96.0.10"}}, True),
        ({"name": "coredns"}, False),
        ({"name": "second", "labels": {"kubernetes.io/cluster-service": "true"}}, False),
    ],
)
def test_kube_dns_follows_an_installed_server_until_it_is_removed(start_cluster: StartCluster, metadata, takes_over):
    cluster = start_cluster(nodes=1)
    own = {"name": "kube-dns", "labels": {"kubus.io/built-in": "true"}}
    builtin = {"metadata": own, "spec": {"ports": [{"port": 53, "protocol": "UDP"}]}}
    before = cluster.run(cluster.api.create("services", builtin, "kube-system"))
    cluster.run(
        cluster.api.create(
            "services", {"metadata": metadata, "spec": {"selector": SELECTOR, "ports": DNS_PORTS}}, "kube-system"
        )
    )
    cluster.settle()
    spec = cluster.run(cluster.api.get("services", "kube-dns", "kube-system"))["spec"]
    assert (spec.get("selector"), spec["ports"][0]["targetPort"]) == ((SELECTOR, 1053) if takes_over else (None, 53))
    cluster.run(cluster.api.delete("services", metadata["name"], "kube-system"))
    cluster.settle()
    assert cluster.run(cluster.api.get("services", "kube-dns", "kube-system"))["spec"] == before["spec"]


@pytest.mark.parametrize(
    ("kind", "name", "role"), [("deployments.apps", "coredns", "dns"), ("daemonsets.apps", "kube-proxy", "proxy")]
)
def test_a_workload_that_stands_for_actors_reports_their_readiness(start_cluster: StartCluster, kind, name, role):
    cluster = start_cluster(nodes=2)
    labels = {"k8s-app": f"kube-{role}"}
    template = {
        "metadata": {"labels": labels},
        "spec": {"containers": [{"name": name, "image": f"kubus.local/{role}:built-in"}]},
    }
    body = {"metadata": {"name": name}, "spec": {"selector": {"matchLabels": labels}, "template": template}}
    cluster.run(cluster.api.create(kind, body, "kube-system"))

    def is_ready() -> bool:
        cluster.settle()
        return is_rolled_out(cluster.run(cluster.api.get(kind, name, "kube-system")))

    assert not is_ready()
    assert cluster.run(cluster.api.list("pods", "kube-system"))["items"] == []
    for node in ("w1", "w2"):
        cluster.stop_actor(f"kubelet@{node}")  # which would delete the Pods of actors that it does not know
    for node, health, expected in (("w1", "serving", True), ("w2", "backoff", False)):
        actor = ActorRuns(f"{role}@{node}", role, node, health, "", 0, [Run(5.0, 0)])
        wanted = actor_pods.build_pod(f"{role}-{node}", actor, cluster.run(cluster.api.get("nodes", node)), 1.0)
        pod = cluster.run(cluster.api.create("pods", wanted, "kube-system"))
        status = actor_pods.build_status(pod, actor, "10.0.0.2", "10.0.0.2", 10.0)
        cluster.run(cluster.api.update("pods", {**pod, "status": status}, "status"))
        assert is_ready() == expected
    server = {"metadata": {"name": "names"}, "spec": {"selector": labels, "ports": DNS_PORTS}}
    cluster.run(cluster.api.create("services", server, "kube-system"))
    cluster.settle()
    assert not cluster.run(cluster.api.get("endpoints", "names", "kube-system")).get("subsets"), (
        "a mirror Pod has no DNS port"
    )
    cluster.run(cluster.api.delete("pods", f"{role}-w2", "kube-system", grace_period_s=0))
    assert is_ready()
