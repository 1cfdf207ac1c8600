"""sig-apps: DaemonSets and their ControllerRevisions, with simulated Pods."""

from collections.abc import Iterator

import pytest

from tests.judges.conformance.access import PROTOBUF, STRATEGIC, Object, go_json
from tests.judges.conformance.control_plane.workloads import has_pods, living, reference, template
from tests.judges.conformance.pods import Space, is_ready
from tests.judges.conformance.watching import watching

pytestmark = pytest.mark.sweep


DAEMON_SETS, REVISIONS = "apps/v1/daemonsets", "apps/v1/controllerrevisions"


@pytest.fixture
def daemons(space: Space, request: pytest.FixtureRequest) -> Iterator[str]:
    """The name of a new DaemonSet that has a Pod on every node."""
    name = request.node.name.removeprefix("test_").replace("_", "-")
    spec = {"selector": {"matchLabels": {"of": name}}, "template": template(name)}
    space.create(DAEMON_SETS, {"kind": "DaemonSet", "metadata": {"name": name}, "spec": spec})
    yield name
    space.delete(DAEMON_SETS, name)
    space.settle()
    assert space.list("pods", f"of={name}") == [], "its pods are gone"


def nodes_of(pods: list[Object]) -> list[str]:
    return sorted(one["spec"].get("nodeName", "") for one in pods)


def runs_on(space: Space, name: str, nodes: list[str]) -> dict[str, Object]:
    """Assert that exactly these nodes have a ready Pod once the cluster has settled, and return the Pods by node."""
    pods = has_pods(space, name, len(nodes))
    assert nodes_of(pods) == sorted(nodes) and all(map(is_ready, pods))
    return {one["spec"]["nodeName"]: one for one in pods}


def names(objects: list[Object]) -> list[str]:
    return [one["metadata"]["name"] for one in objects]


def image(reference: str) -> Object:
    return {"spec": {"template": {"spec": {"containers": [{"name": "c", "image": reference}]}}}}


def test_daemon_set_creation(daemons: str, space: Space, whole: Space):
    """DaemonSet-Creation"""
    nodes = names(whole.list("nodes"))
    before = runs_on(space, daemons, nodes)
    space.delete("pods", before[nodes[0]]["metadata"]["name"])
    space.settle()
    assert not space.has("pods", before[nodes[0]]["metadata"]["name"]), "the pod is gone"
    after = runs_on(space, daemons, nodes)
    assert [node for node in nodes if after[node]["metadata"]["uid"] != before[node]["metadata"]["uid"]] == nodes[:1]


def test_daemon_set_failed_pod_creation(daemons: str, space: Space, whole: Space):
    """DaemonSet-FailedPodCreation"""
    nodes = names(whole.list("nodes"))
    failed = runs_on(space, daemons, nodes)[nodes[0]]["metadata"]
    space.patch("pods", failed["name"], {"status": {"phase": "Failed"}}, "status")
    space.settle()
    assert not space.has("pods", failed["name"]), "the failed pod is gone"
    runs_on(space, daemons, nodes)


def test_daemon_set_node_selection(daemons: str, space: Space, whole: Space):
    """DaemonSet-NodeSelection"""
    nodes = names(whole.list("nodes"))
    node = nodes[0]

    def wants(color: str) -> None:
        spec = {"template": {"spec": {"nodeSelector": {"color": color}}}}
        space.patch(DAEMON_SETS, daemons, {"spec": spec}, kind=STRATEGIC)

    def paint(color: str | None) -> None:
        whole.patch("nodes", node, {"metadata": {"labels": {"color": color}}})

    runs_on(space, daemons, nodes)
    wants("blue")
    runs_on(space, daemons, [])
    paint("blue")
    runs_on(space, daemons, [node])
    paint("green")
    runs_on(space, daemons, [])
    wants("green")
    runs_on(space, daemons, [node])
    paint(None)
    runs_on(space, daemons, [])


def assert_current_revision(space: Space, name: str, number: int, pods: dict[str, Object]) -> None:
    """Assert that exactly one revision has the bytes of the DaemonSet's template, and that all Pods have its hash."""
    patch = go_json({"spec": {"template": space.get(DAEMON_SETS, name)["spec"]["template"] | {"$patch": "replace"}}})

    def matches(revision: Object) -> bool:
        path = space.path(REVISIONS, revision["metadata"]["name"])
        return patch in space.api.send_request("GET", path, headers={"Accept": PROTOBUF}).body

    (current,) = filter(matches, space.list(REVISIONS, f"of={name}"))
    assert current["revision"] == number
    assert len({one["metadata"]["labels"]["controller-revision-hash"] for one in (current, *pods.values())}) == 1


def test_daemon_set_rolling_update(daemons: str, space: Space, whole: Space):
    """DaemonSet-RollingUpdate"""
    nodes = names(whole.list("nodes"))
    before = runs_on(space, daemons, nodes)
    assert_current_revision(space, daemons, 1, before)
    version = space.get(DAEMON_SETS, daemons)["metadata"]["resourceVersion"]
    with watching(space.api, space.path("pods")) as watch:
        patched = space.patch(DAEMON_SETS, daemons, image("example.com/new:1"), kind=STRATEGIC)
        assert int(patched["metadata"]["resourceVersion"]) > int(version)
        after = runs_on(space, daemons, nodes)
        assert_current_revision(space, daemons, 2, after)
        assert {pod["spec"]["containers"][0]["image"] for pod in after.values()} == {"example.com/new:1"}
        available = set(names(list(before.values())))
        while available != set(names(list(after.values()))):
            event, pod = watch.next()
            available.discard(pod["metadata"]["name"])
            if event != "DELETED" and is_ready(pod) and "deletionTimestamp" not in pod["metadata"]:
                available.add(pod["metadata"]["name"])
            assert len(available) >= len(nodes) - 1, "at most one Pod is unavailable at any revision"
    hashes = {pods[nodes[0]]["metadata"]["labels"]["controller-revision-hash"] for pods in (before, after)}
    found = space.list(REVISIONS, f"of={daemons}")
    assert {one["metadata"]["labels"]["controller-revision-hash"] for one in found} == hashes
    assert sorted(one["revision"] for one in found) == [1, 2]


def test_a_rollback_leaves_those_alone_that_never_changed(daemons: str, space: Space, whole: Space):
    """DaemonSet-Rollback"""
    nodes = names(whole.list("nodes"))
    before = runs_on(space, daemons, nodes)
    good = next(iter(before.values()))["spec"]["containers"][0]["image"]
    space.patch(DAEMON_SETS, daemons, image("nowhere.invalid/bad:1"), kind=STRATEGIC)

    def stuck() -> list[str]:
        bad = [one for one in living(space, daemons) if one["spec"]["containers"][0]["image"] != good]
        return [node for node in nodes_of(bad) if node]

    space.settle()
    (changed,) = stuck()
    space.patch(DAEMON_SETS, daemons, image(good), kind=STRATEGIC)
    space.settle()
    assert not stuck(), "it is rolled back"
    after = runs_on(space, daemons, nodes)
    unchanged = [node for node in nodes if after[node]["metadata"]["uid"] == before[node]["metadata"]["uid"]]
    assert unchanged == [node for node in nodes if node != changed]
    assert all(after[node]["status"]["containerStatuses"][0]["restartCount"] == 0 for node in unchanged)


def test_controller_revision_resource_lifecycle(daemons: str, space: Space, whole: Space):
    """ControllerRevision, resource lifecycle"""
    has_pods(space, daemons, len(whole.list("nodes")))

    def has_revisions(*numbers: int) -> list[Object]:
        space.settle()
        revisions = sorted(space.list(REVISIONS, f"of={daemons}"), key=lambda revision: revision["revision"])
        assert [revision["revision"] for revision in revisions] == list(numbers)
        return revisions

    (first,) = has_revisions(1)
    labelled = {"metadata": {"labels": {"patched": "yes"}}}
    space.patch(REVISIONS, first["metadata"]["name"], labelled)
    assert names(space.list(REVISIONS, "patched=yes")) == names([first])
    owner = reference(space.get(DAEMON_SETS, daemons) | {"apiVersion": "apps/v1"}, controller=True)
    metadata = {"name": f"{daemons}-second", "labels": first["metadata"]["labels"], "ownerReferences": [owner]}
    space.create(REVISIONS, {"kind": "ControllerRevision", "metadata": metadata, "data": first["data"], "revision": 2})
    has_revisions(1, 2)
    space.delete(REVISIONS, first["metadata"]["name"])
    has_revisions(2)
    space.modify(REVISIONS, metadata["name"], lambda found: found["metadata"]["labels"].update(updated="yes"))
    assert names(space.list(REVISIONS, "updated=yes")) == [metadata["name"]]
    space.patch(DAEMON_SETS, daemons, {"spec": {"template": {"spec": {"terminationGracePeriodSeconds": 2}}}})
    has_revisions(2, 3)
    space.delete_all(REVISIONS, "updated=yes")
    has_revisions(3)
