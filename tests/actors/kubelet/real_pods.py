"""Builds, runs and inspects Pods on a kubelet with real containers."""

import functools
from typing import Any

import kubus
from tests.judges.conformance.access import Api
from tests.judges.conformance.pods import SLEEP, Space, condition_of, status_of
from tests.support import traces
from tests.support.cluster import Cluster
from tests.support.polling import eventually

IMAGE = "kubus.local/toolbox:latest"


def container(name: str = "c", command: list[str] | None = None, **fields: Any) -> dict[str, Any]:
    return {"name": name, "image": IMAGE, "imagePullPolicy": "IfNotPresent", "command": command or SLEEP, **fields}


def script(text: str) -> list[str]:
    return ["sh", "-c", text]


@functools.cache
def default(node: Cluster) -> Space:
    """Return a client for the default namespace that does not start a process per request."""
    return Space(Api(node), "default")


def run_pod(node: Cluster, name: str, *containers: dict[str, Any], **spec: Any) -> None:
    meta = {"name": name, **spec.pop("metadata", {})}
    spec = {"terminationGracePeriodSeconds": 1, "containers": list(containers) or [container()], **spec}
    default(node).start({"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": spec})


def pod(node: Cluster, name: str) -> dict[str, Any]:
    return default(node).get("pods", name)


def status(node: Cluster, name: str, of: str = "c") -> dict[str, Any]:
    return status_of(pod(node, name), of)


def is_ready(node: Cluster, name: str) -> bool:
    return condition_of(pod(node, name), "Ready") == "True"


def await_ready(node: Cluster, name: str) -> None:
    eventually(lambda: is_ready(node, name), f"{name} is ready", 60)


def run_in(node: Cluster, name: str, text: str, of: str = "c") -> str:
    """Run a script in a container and return its output. Raises `AssertionError` on failure."""
    where = {"namespace": "default", "pod": name, "container": of}
    try:
        with kubus.connect(node.data_dir) as cluster:
            answer = cluster.call("kubelet@w1", "kubelet.exec", where, command=script(text))
    except kubus.BusError as error:
        raise AssertionError(f"{text!r} in {name}: {error}") from error
    assert answer["exit_code"] == 0, answer
    return str(answer["stdout"])


def events(node: Cluster, name: str) -> list[str]:
    return [event["reason"] for event in default(node).list("events") if event["involvedObject"]["name"] == name]


def remove(node: Cluster, *names: str) -> None:
    """Delete pods, and check that nothing of them is left on the machine."""
    uids = [pod(node, name)["metadata"]["uid"] for name in names]
    for name in names:
        default(node).delete("pods", name)
    root = node.data_dir / "nodes" / "w1"
    for name, uid in zip(names, uids, strict=True):
        default(node).gone(name)
        # A terminated Pod is deleted immediately, and its node cleans up shortly afterwards.
        eventually(lambda uid=uid: not (root / "pods" / uid).exists(), "its files are gone", 20)
        eventually(lambda uid=uid: not list((root / "logs" / "pods").glob(f"*{uid}*")), "its logs are gone", 20)
        assert [line for line in traces.of_gone_pods(node.data_dir, "w1", set()) if uid in line] == []
