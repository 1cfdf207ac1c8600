"""The effect of the arguments of a custom actor's `lead`, `informer`, `method` and API client."""

import asyncio

import pytest

import kubus
from kubus.bus.frames import MAX_BODY_BYTES
from kubus.runtime.own_methods import WORK_REPORT_KEY, request_type_for_method
from tests.simulated.control_plane.support import grant
from tests.support.in_process import inspect_actor, spaces_of

CONFIG = f"""
python_path: []
nodes:
  m1: {{roles: [state, apiserver], actors: {{tool: "{__name__}:Tool"}}}}
"""


class Tool(kubus.Actor):
    value: object = None

    def inspect(self):
        return {"value": self.value}

    @kubus.method
    def result(self):
        return self.value

    @kubus.method
    async def results(self):
        yield self.value

    @kubus.method(roles="tool")
    def for_one_role(self) -> str:
        return "called"

    @kubus.method(roles=["cli"])
    def for_users(self) -> str:
        return "called"


@pytest.fixture
def cluster(start_cluster):
    cluster = start_cluster(CONFIG)
    grant(spaces_of(cluster)[1], "kubus:tool", "*", "*", "*")
    for namespace, name in ("default", "a"), ("default", "b"), ("kube-public", "c"):
        cluster.run(cluster.api.create("configmaps", {"metadata": {"name": name, "labels": {"x": name}}}, namespace))
    cluster.advance(1)
    return cluster


@pytest.fixture
def tool(cluster) -> Tool:
    return cluster.actors["tool@m1"]


def names(listed) -> list[str]:
    return [obj["metadata"]["name"] for obj in listed["items"]]


@pytest.mark.parametrize(
    ("options", "lease"),
    [({}, ("tool", "kube-system")), ({"lease": "mine", "namespace": "default"}, ("mine", "default"))],
)
def test_the_leader_holds_the_named_lease(cluster, tool, options, lease):
    async def begin():
        tool.spawn(tool.lead(asyncio.Event().wait, **options), "lead")

    cluster.run(begin())
    cluster.advance(1)
    assert cluster.run(cluster.api.get("leases.coordination.k8s.io", *lease))["spec"]["holderIdentity"] == "tool@m1"


@pytest.mark.parametrize(
    ("options", "keys"),
    [
        ({"label_selector": "x"}, ["default/a", "default/b", "kube-public/c"]),
        ({"label_selector": "x", "namespace": "kube-public"}, ["kube-public/c"]),
        ({"label_selector": "x", "field_selector": "metadata.name!=a"}, ["default/b", "kube-public/c"]),
        ({"label_selector": "x=b"}, ["default/b"]),
    ],
)
def test_an_informer_has_only_the_selected_objects(cluster, tool, options, keys):
    async def read():
        informer = tool.informer("configmaps", **options)
        await informer.synced()
        return sorted(informer.keys())

    assert cluster.run(read()) == keys


def test_only_the_named_roles_may_call_a_method(cluster, tool):
    assert cluster.run(tool.call("tool", "for_one_role")) == "called"
    with pytest.raises(kubus.BusError, match="may not"):
        cluster.run(tool.call("tool", "for_users"))


def test_a_list_is_read_in_pages_of_one_revision(cluster, tool):
    def read(**options):
        return cluster.run(tool.api.list("configmaps", label_selector="x", **options))

    first = read(limit=2)
    cluster.run(tool.api.delete("configmaps", "c", "kube-public"))
    assert (names(first), names(read(continue_token=first["metadata"]["continue"]))) == (["a", "b"], ["c"])
    assert names(read(limit=5, resource_version=first["metadata"]["resourceVersion"])) == ["a", "b", "c"]
    assert names(read(limit=5)) == ["a", "b"]


@pytest.mark.parametrize(("keyword", "field"), [("uid", "uid"), ("resource_version", "resourceVersion")])
def test_a_deletion_needs_its_precondition(cluster, tool, keyword, field):
    own, other = (cluster.run(tool.api.get("configmaps", name, "default"))["metadata"][field] for name in "ab")
    with pytest.raises(kubus.ApiError, match="Precondition failed|cannot be fulfilled"):
        cluster.run(tool.api.delete("configmaps", "a", "default", **{keyword: other}))
    cluster.run(tool.api.delete("configmaps", "a", "default", **{keyword: own}))
    assert names(cluster.run(tool.api.list("configmaps", label_selector="x"))) == ["b", "c"]


def test_apply_records_its_field_manager_and_writes_a_subresource(cluster, tool):
    quota = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "q", "namespace": "default"}}
    cluster.run(tool.api.apply("resourcequotas", quota | {"spec": {"hard": {"pods": "1"}}}))
    status = {"status": {"used": {"pods": "1"}}}
    applied = cluster.run(tool.api.apply("resourcequotas", quota | status, field_manager="mine", subresource="status"))
    managers = {entry["manager"]: entry.get("subresource") for entry in applied["metadata"]["managedFields"]}
    assert (managers, applied["status"]) == ({"tool": None, "mine": "status"}, status["status"])


@pytest.mark.parametrize("make", [object, lambda: 2**70, lambda: "\ud800", lambda: bytes(MAX_BODY_BYTES)])
def test_an_unsendable_result_fails_only_its_call(cluster, tool, make):
    async def read_stream():
        request = request_type_for_method("tool.results", stream=True)()
        async with cluster.bus.stream(cluster.directory.work(tool.name), request, timeout_s=5) as items:
            return [item async for item in items]

    tool.value = make()
    for call in (
        lambda: cluster.run(tool.call("tool", "result")),
        lambda: cluster.run(read_stream()),
        lambda: inspect_actor(cluster, tool.name),
    ):
        with pytest.raises(kubus.RemoteError, match=r"the result of \S+ cannot be sent"):
            call()
    tool.value = [1]
    cluster.advance(1)
    assert cluster.run(tool.call("tool", "result")) == [1] and cluster.actors[tool.name] is tool


def test_only_a_write_that_changes_something_is_work(cluster, tool):
    def writes_after(request) -> int:
        cluster.run(request)
        return inspect_actor(cluster, tool.name)[WORK_REPORT_KEY]["writes"]

    def set_finalizers(*finalizers):
        return tool.api.patch("configmaps", "a", {"metadata": {"finalizers": finalizers}}, "default")

    path = "/api/v1/namespaces/default/configmaps"
    assert writes_after(tool.api.call("POST", path, "dryRun=All", body={"metadata": {"name": "new"}})) == 0
    assert writes_after(tool.api.create("selfsubjectreviews.authentication.k8s.io", {})) == 0
    assert [writes_after(set_finalizers("example.com/keep")) for _ in range(2)] == [1, 1]
    assert [writes_after(tool.api.delete("configmaps", "a", "default")) for _ in range(2)] == [2, 2]
    assert writes_after(set_finalizers()) == 3
