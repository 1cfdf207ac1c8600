"""sig-node: Pod updates, status, generation, QoS and ephemeral containers."""

import re

import pytest
from websockets.sync.client import connect

from tests.judges.conformance.access import JSON_PATCH, STRATEGIC
from tests.judges.conformance.pods import (
    SLEEP,
    Space,
    condition_of,
    container,
    pod,
    script,
    status_of,
    stoppable,
)
from tests.judges.conformance.watching import watching
from tests.support.polling import eventually

pytestmark = [pytest.mark.real, pytest.mark.timeout(180)]


def sleeper(name: str = "", **fields) -> dict:
    return pod(container(SLEEP), name=name, **fields)


def names(space: Space, selector: str) -> list[str]:
    return sorted(item["metadata"]["name"] for item in space.list("pods", selector))


def test_pods_update(space: Space):
    """Pods, update"""
    name = space.start(sleeper(labels={"time": "1"}))
    assert names(space, "time=1") == [name]
    space.ready(name)
    space.modify("pods", name, lambda found: found["metadata"]["labels"].update(time="2"))
    assert (names(space, "time=1"), names(space, "time=2")) == ([], [name])
    space.remove(name)


def test_pods_delete_a_collection(space: Space):
    """Pods, delete a collection"""
    made = [space.start(sleeper(labels={"type": "testing"})) for _ in range(3)]
    assert names(space, "type=testing") == sorted(made)
    space.delete_all("pods", "type=testing")
    eventually(lambda: not names(space, "type=testing"), "they are gone")


def test_a_pod_has_its_hosts_address(space: Space):
    """
    Pods, assigned hostip
    Pods, QOS
    """
    amounts = {"cpu": "100m", "memory": "100Mi"}
    name = space.start(pod(container(SLEEP, resources={"requests": amounts, "limits": amounts})))
    assert space.get("pods", name)["status"]["qosClass"] == "Guaranteed"
    status = space.ready(name)["status"]
    assert re.fullmatch(r"\d+\.\d+\.\d+\.\d+|[0-9a-f:]+", status["hostIP"])
    assert status["hostIPs"][0] == {"ip": status["hostIP"]}
    assert status["qosClass"] == "Guaranteed"
    space.remove(name)


def test_pods_patching_status(space: Space):
    """Pods, patching status"""
    name = space.start(sleeper())
    space.ready(name)
    patch = {"status": {"message": "Patched by e2e test", "reason": "E2E"}}
    answer = space.patch("pods", name, patch, sub="status")
    assert (answer["status"]["message"], answer["status"]["reason"]) == ("Patched by e2e test", "E2E")
    space.remove(name)


def test_pods_completes_the_lifecycle_of_a_pod_and_the_pod_status(space: Space):
    """Pods, completes the lifecycle of a Pod and the PodStatus"""
    name = space.start(sleeper("lifecycle", labels={"static": "yes"}))
    assert names(space, "static=yes") == [name]
    space.ready(name)
    patch = {"metadata": {"labels": {"static": "patched"}}, "spec": {"activeDeadlineSeconds": 1000}}
    found = space.patch("pods", name, patch, kind=STRATEGIC)
    assert (found["metadata"]["labels"]["static"], found["spec"]["activeDeadlineSeconds"]) == ("patched", 1000)

    def unready(found: dict) -> None:
        for item in found["status"]["conditions"]:
            item["status"] = "False" if item["type"] == "Ready" else item["status"]

    assert condition_of(space.modify("pods", name, unready, "status"), "Ready") == "False"
    space.ready(name)  # the kubelet knows better
    space.delete_all("pods", "static=patched")
    space.gone(name)


# -- generations ------------------------------------------------------------------------------------------------------


def test_pods_generation_updates(space: Space):
    """Pods Generation, updates"""
    name = space.start(sleeper("generations", tolerations=[]))
    first = space.ready(name)
    assert (first["metadata"]["generation"], first["status"]["observedGeneration"]) == (1, 1)
    changes = [
        ([{"op": "add", "path": "/metadata/annotations", "value": {"x": "y"}}], 1),
        ([{"op": "add", "path": "/spec/tolerations/-", "value": {"key": "k", "operator": "Exists"}}], 2),
        ([{"op": "add", "path": "/spec/activeDeadlineSeconds", "value": 3000}], 3),
        ([{"op": "replace", "path": "/spec/activeDeadlineSeconds", "value": 2000}], 4),
        ([{"op": "replace", "path": "/spec/activeDeadlineSeconds", "value": 2000}], 4),
    ]
    for patch, generation in changes:
        assert space.patch("pods", name, patch, kind=JSON_PATCH)["metadata"]["generation"] == generation
    space.when(name, lambda found: found["status"]["observedGeneration"] == 4, "the kubelet has seen it")
    space.remove(name)


def test_pods_generation_500_updates(space: Space):
    """Pods Generation, 500 updates"""
    name = space.start(sleeper("many-updates", activeDeadlineSeconds=10_000))
    for number in range(499):
        patch = {"spec": {"activeDeadlineSeconds": 9_999 - number}}
        answer = space.patch("pods", name, patch)
    assert answer["metadata"]["generation"] == 500
    space.when(name, lambda found: found["status"].get("observedGeneration") == 500, "the kubelet has seen them all")
    space.remove(name)


def test_a_set_generation_is_ignored_and_a_graceful_deletion_counts(space: Space):
    """Pods Generation, graceful delete"""
    made = sleeper("is-deleted", terminationGracePeriodSeconds=0)
    made["metadata"]["generation"] = 100
    name = space.start(made)
    assert space.ready(name)["metadata"]["generation"] == 1
    with watching(space.api, space.path("pods"), fieldSelector=f"metadata.name={name}") as watch:
        deleted = space.api.json("DELETE", space.path("pods", name), gracePeriodSeconds=60)["metadata"]
        assert (deleted["deletionGracePeriodSeconds"], deleted["generation"]) == (60, 2)
        while (found := watch.until("MODIFIED", name))["status"].get("observedGeneration") != 2:
            pass  # until the kubelet has seen the deletion
        assert found["metadata"]["generation"] == 2
        watch.until("DELETED", name)


# -- looking into a pod that runs -------------------------------------------------------------------------------------


def ephemeral(*containers: str) -> dict:
    return {"spec": {"ephemeralContainers": [container(SLEEP, name) for name in containers]}}


def running(*wanted: str):
    return lambda found: all("running" in status_of(found, name)["state"] for name in wanted)


def test_ephemeral_container_creation(space: Space):
    """Ephemeral Container Creation"""
    name = space.start(sleeper())
    space.ready(name)
    space.patch("pods", name, ephemeral("debugger"), sub="ephemeralcontainers", kind=STRATEGIC)
    space.when(name, running("debugger"), "the debugger runs")
    space.remove(name)


def test_ephemeral_container_update_ephemeral_containers(space: Space):
    """Ephemeral Container, update ephemeral containers"""
    name = space.start(sleeper())
    space.ready(name)
    space.patch("pods", name, ephemeral("debugger1"), sub="ephemeralcontainers", kind=STRATEGIC)
    space.when(name, running("debugger1"), "the first debugger runs")
    assert len(space.get("pods", name)["spec"]["ephemeralContainers"]) == 1
    more = ephemeral("debugger2")["spec"]["ephemeralContainers"]
    space.modify("pods", name, lambda found: found["spec"]["ephemeralContainers"].extend(more), "ephemeralcontainers")
    found = space.when(name, running("debugger1", "debugger2"), "both run")
    assert len(found["spec"]["ephemeralContainers"]) == 2
    space.remove(name)


def test_pods_remote_command_execution_over_websocket(space: Space):
    """Pods, remote command execution over websocket"""
    name = space.start(sleeper())
    space.ready(name)
    words = "&".join(f"command={word}" for word in ("echo", "remote", "test"))
    path = f"{space.path('pods', name, 'exec')}?stdout=1&stderr=1&container=c&{words}"
    host, port = space.api.address
    uri = f"wss://{host}:{port}{path}"
    with connect(uri, sock=space.api.plain_socket(), ssl=space.api.tls, subprotocols=["v4.channel.k8s.io"]) as socket:
        frames = [frame for frame in socket if isinstance(frame, bytes)]
    assert b"".join(frame[1:] for frame in frames if frame[0] == 1) == b"remote test\n"
    assert any(frame[0] == 3 and b'"Success"' in frame for frame in frames)
    space.remove(name)


def test_log_is_read_over_websocket(space: Space):
    """Pods, logs from websockets"""
    name = space.start(script(stoppable("echo still running; sleep 1000000")))
    space.read_until(name, bool, "it has printed its line")
    host, port = space.api.address
    uri = f"wss://{host}:{port}{space.path('pods', name, 'log')}?container=c"
    with connect(uri, sock=space.api.plain_socket(), ssl=space.api.tls, subprotocols=["binary.k8s.io"]) as socket:
        assert b"".join(socket) == b"still running\n"
    space.remove(name)


def test_a_script_of_a_finished_pod_is_kept(space: Space):
    """The log of a pod that has ended can be read until it is deleted."""
    name = space.start(script("echo kept"))
    assert space.output(name) == space.output(name) == "kept\n"
