"""The effect of the arguments of a custom actor's `lead`, `informer`, `method` and API client."""

import asyncio

import pytest

import kubus
from tests.control_plane.support import grant
from tests.support.in_process import spaces_of

CONFIG = f"""
python_path: []
nodes:
  m1: {{roles: [state, apiserver], actors: {{tool: "{__name__}:Tool"}}}}
"""


class Tool(kubus.Actor):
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
