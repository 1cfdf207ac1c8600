"""An empty or malformed argument never widens a call: each call is refused, and no object or process changes."""

import asyncio
import contextlib
import inspect
import re

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

import kubus
from kubus.api.errors import none_if_not_found
from kubus.chaos.faults import DeletePods
from kubus.chaos.programs import pod_faults
from kubus.testing.cluster import Cluster as Fixture

pytestmark = [pytest.mark.processes, pytest.mark.timeout(300)]

MALFORMED = ["", None, ".", "..", " ", ",", "=", "/", "?", "%", "%2F", "shop/", "shop/secrets", "shop?a", "%73hop"]
REFUSALS = (kubus.ApiError, kubus.BusError, ValueError, TypeError, LookupError)

# The namespace, its Secret, its Deployment and its Pod's label are all named `shop`, so that a shifted path finds them.
SECRET = {"resource": "secrets", "name": "shop", "namespace": "shop"}
NAMESPACE = {"resource": "namespaces", "name": "shop"}
PODS = {"pods": "app=shop", "namespace": "shop"}
PEERS = PODS | {"peers": "app=shop", "peer_namespace": "shop"}
LABEL = {"metadata": {"labels": {"changed": "yes"}}}
CHANGED = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "shop", "namespace": "shop"}, "data": {"a": ""}}
EVICTION = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "shop"}}

# Each row is a valid call. One string at a time is replaced, also in the metadata of an object.
CLUSTER_CALLS = [
    ("delete", SECRET),
    ("delete", NAMESPACE),
    ("patch", SECRET | {"patch": LABEL}),
    ("patch", NAMESPACE | {"patch": LABEL, "subresource": "status"}),
    ("apply", {"manifest": CHANGED, "namespace": "shop"}),
    ("delete", {"resource": "secret/shop", "namespace": "shop"}),
    ("delete", {"resource": CHANGED}),
    ("update", {"resource": CHANGED}),
    ("update", SECRET | {"change": lambda secret: secret.update(data={"a": ""})}),
    ("restart", {"actor": "scheduler"}),
    ("kill", {"actor": "scheduler", "signal": "KILL"}),
    ("chaos", PODS | {"faults": ["kill"], "duration_s": 3}),
    ("chaos", {"actors": "scheduler", "faults": ["kill"], "duration_s": 3}),
    ("partition", PEERS),
    ("lose_packets", PEERS | {"percent": 50}),
    ("delay_packets", PEERS | {"delay_ms": 50}),
    ("limit_bandwidth", PEERS | {"kbit_s": 50}),
    ("fail_dns", PODS),
    ("stress", PODS | {"cpus": 1}),
    ("pause_containers", PODS),
    ("kill_containers", PODS),
    ("power_loss", PODS),
    ("power_off", PODS),
    ("stall_disk", PODS),
    ("slow_disk", PODS | {"iops": 5}),
    ("fill_disk", PODS),
    ("rollout", PODS),
    ("scale_down", PODS),
    ("drain", PODS),
    ("lag_endpoints", PODS),
    *((method, {"target": "state"}) for method in ("crash", "keep_down", "pause", "isolate", "disk_full")),
    ("partition_actors", {"target": "scheduler", "peers": "apiserver", "direction": "to"}),
    ("delay_messages", {"target": "scheduler", "delay_ms": 50}),
    ("lose_messages", {"target": "scheduler", "percent": 5}),
    ("delay_disk", {"target": "state", "delay_ms": 50}),
    ("shift_clock", {"target": "scheduler", "seconds": 50}),
    ("crash_at", {"target": "state", "failpoint": "state.persisted"}),
    ("node_down", {"node": "w1"}),
    ("cut_link", {"node": "w1"}),
    ("slow_link", {"node": "w1", "kbit_s": 50}),
]
API_CALLS = [
    ("delete", SECRET),
    ("delete", NAMESPACE),
    ("delete_collection", {"resource": "secrets", "namespace": "shop", "label_selector": "app=shop"}),
    ("delete_collection", {"resource": "secrets", "namespace": "shop", "field_selector": "metadata.name=shop"}),
    ("patch", SECRET | {"patch": LABEL}),
    ("update", {"resource": "secrets", "obj": CHANGED}),
    ("apply", {"resource": "secrets", "obj": CHANGED}),
    ("create", SECRET | {"resource": "pods", "obj": EVICTION, "subresource": "eviction"}),
]
# Values with a documented meaning, by "PARAMETER" or "METHOD PARAMETER".
MEANINGFUL = {
    "label_selector": [""],
    "field_selector": [""],
    "patch subresource": ["", None],
    "peer_namespace": ["", None],
    "apply namespace": [None],
    "resource.namespace": ["", None],
    "manifest.namespace": ["", None],
}
# The other public methods. They only read or add, take no name, or pass on a request or command of the caller.
OTHER_CLUSTER_METHODS = """advance_time build call close connect_async create environment exec full_status get history
    is_stream kubectl load logs methods objects port_forward recent_history run set_tracing settle status stream tap
    actor_log problems trace wait watch clean end explore keep picture leader through record"""
OTHER_API_METHODS = "call get list of_node renew_node_leases source stream"
ACTOR_METHODS = "call informer lead publish reconcile subscribe"  # an actor writes through its `api`


def public_methods(*classes):
    return {name for kind in classes for name, _ in inspect.getmembers(kind, inspect.isroutine) if name[0] != "_"}


def test_every_public_method_is_classified():
    assert public_methods(Fixture, kubus.AsyncCluster) == {*dict(CLUSTER_CALLS), *OTHER_CLUSTER_METHODS.split()}
    assert public_methods(kubus.ApiClient) == {*dict(API_CALLS), *OTHER_API_METHODS.split()}
    assert public_methods(kubus.Actor) - public_methods(kubus.Actor.__base__) == set(ACTOR_METHODS.split())


@pytest.fixture(scope="module")
def cluster():
    hold = pod_faults.hold

    def delete_selected_pods(cluster, fault, timeout_s):
        """Simulated nodes would refuse the other effects, whatever the selection is."""
        return hold(cluster, replace(fault, effect=DeletePods(), pods=fault.peers or fault.pods, peers=None), timeout_s)

    with Fixture(real=False) as cluster, pytest.MonkeyPatch.context() as patch:
        patch.setattr(pod_faults, "hold", delete_selected_pods)
        cluster.create("namespaces", {"metadata": {"name": "shop"}})
        metadata = {"name": "shop", "labels": {"app": "shop"}}
        pod = {"metadata": metadata, "spec": {"containers": [{"name": "shop", "image": "shop"}]}}
        spec = {"selector": {"matchLabels": metadata["labels"]}, "template": pod}
        cluster.settle()
        for namespace in ("shop", "default"):
            cluster.create("secrets", {"metadata": metadata}, namespace)
            cluster.create("pods", pod, namespace)
            cluster.create("deployments", {"metadata": metadata, "spec": spec}, namespace)
        cluster.wait()
        cluster.settle()
        yield cluster


def state_of(cluster):
    objects = [obj["metadata"] for resource in ("namespaces", "secrets", "pods") for obj in cluster.objects(resource)]
    return objects, {name: actor.pid for name, actor in cluster.status().items()}


def malformed_calls(calls, value):
    for method, valid in calls:
        variants = {key: valid | {key: value} for key in valid if isinstance(valid[key], str)}
        for key in (key for key in valid if valid[key] is CHANGED):
            for field in CHANGED["metadata"]:
                variants[f"{key}.{field}"] = valid | {key: CHANGED | {"metadata": CHANGED["metadata"] | {field: value}}}
        for key, arguments in variants.items():
            if key in ("label_selector", "pods") and re.fullmatch(r"\w+/\w+", str(value)):  # a valid key with a prefix
                continue
            if value not in MEANINGFUL.get(f"{method} {key}", MEANINGFUL.get(key, ())):
                yield method, arguments


async def assert_refused(client, calls, value):
    for method, arguments in malformed_calls(calls, value):
        with pytest.raises(REFUSALS):
            result = getattr(client, method)(**arguments)
            async with contextlib.AsyncExitStack() as stack:
                if inspect.isawaitable(result):
                    await result
                elif isinstance(result, contextlib.AbstractAsyncContextManager):
                    await stack.enter_async_context(result)
                elif isinstance(result, contextlib.AbstractContextManager):
                    stack.enter_context(result)
            pytest.fail(f"{type(client).__name__}.{method} accepted {arguments}")


def assert_nothing_changes(cluster, value):
    async def call_all():
        async with cluster.connect_async() as client:
            await assert_refused(client._api, API_CALLS, value)
            await assert_refused(client, CLUSTER_CALLS, value)
        await assert_refused(cluster, CLUSTER_CALLS, value)

    before = state_of(cluster)
    asyncio.run(call_all())
    assert state_of(cluster) == before


@pytest.mark.parametrize("value", MALFORMED, ids=repr)
def test_a_malformed_argument_changes_nothing(cluster, value):
    assert_nothing_changes(cluster, value)


@settings(max_examples=8, deadline=None)
@given(
    first=st.sampled_from(["", "..", "shop", "default"]),
    separator=st.sampled_from(["/", "//", "/../", "?", "%", "%2f", "%252f"]),
    last=st.sampled_from(["", ".", "pods", "secrets/shop", "status"]),
)
def test_a_name_with_the_syntax_of_a_url_changes_nothing(cluster, first, separator, last):
    assert_nothing_changes(cluster, first + separator + last)


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda cluster: cluster.get("secrets", ""), "resource name may not be empty"),
        (lambda cluster: cluster.delete("secrets", "shop", ""), "namespace may not be empty"),
        (lambda cluster: next(cluster.watch("secret/shop", "")), "namespace may not be empty"),
        (lambda cluster: cluster.wait("secrets", "a/b", deleted=True), "may not contain '/'"),
        (lambda cluster: cluster.kill_containers("app=shop", ""), "a name is empty"),
        (lambda cluster: cluster.chaos(pods=None), "needs a label selector"),
        (lambda cluster: cluster._with_api(lambda api: api.delete(**SECRET, uid="")), "a precondition is empty"),
        (lambda cluster: kubus.connect(""), "data_dir is empty"),
    ],
)
def test_the_error_names_the_argument(cluster, call, message):
    with pytest.raises(REFUSALS, match=message):
        call(cluster)


def test_a_controller_finds_no_object_under_an_impossible_name(cluster):
    assert cluster._with_api(lambda api: none_if_not_found(api.get("nodes", ""))) is None
