"""The time of rollouts that advance in small steps, so that they depend on the latency of controllers.

A thread stands in for the kubelet of one large Node. It reports each Pod as ready as soon as the Pod is bound.
"""

import contextlib
import time
from concurrent.futures import ThreadPoolExecutor

from kubus.api.meta import is_terminating, rfc3339
from kubus.api.objects.pods import phase
from tests.tools.bench.bench_api import Target
from tests.tools.bench.connection import MERGE_PATCH, Connection, Object
from tests.tools.bench.figures import sized

REPLICAS, SURGE, MEMBERS = sized((240, 4, 150), smoke=(8, 4, 3))
HEARTBEAT_S = 10.0
NODE = "/api/v1/nodes/roomy"
PODS, APPS = "/api/v1/namespaces/steps/pods", "/apis/apps/v1/namespaces/steps"
LAST_POD = "last"  # its creation ends the kubelet


def node_status() -> Object:
    ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": rfc3339(time.time())}
    return {"status": {"capacity": {"cpu": "64", "memory": "256Gi", "pods": "2000"}, "conditions": [ready]}}


def pod_spec(image: str) -> Object:
    return {"containers": [{"name": "app", "image": image}], "tolerations": [{"operator": "Exists"}]}


def workload(name: str, replicas: int, **fields: Object) -> Object:
    template = {"metadata": {"labels": {"set": name}}, "spec": pod_spec("app:1")}
    spec = {"replicas": replicas, "selector": {"matchLabels": {"set": name}}, "template": template}
    return {"metadata": {"name": name}, "spec": spec | fields}


def run_kubelet(target: Target) -> None:
    running = {"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}
    heartbeat_due = time.monotonic() + HEARTBEAT_S
    with contextlib.closing(Connection(target)) as watcher, contextlib.closing(Connection(target)) as writer:
        for event in watcher.watch(PODS, "0"):
            pod, name = event["object"], event["object"]["metadata"]["name"]
            if name == LAST_POD:
                return
            if time.monotonic() > heartbeat_due:
                writer.timed("PATCH", f"{NODE}/status", node_status(), content_type=MERGE_PATCH)
                heartbeat_due = time.monotonic() + HEARTBEAT_S
            if event["type"] == "DELETED" or not pod["spec"].get("nodeName"):
                continue
            if is_terminating(pod):
                if pod["metadata"].get("deletionGracePeriodSeconds"):  # otherwise, this is the thread's own deletion
                    writer.timed("DELETE", f"{PODS}/{name}", {"gracePeriodSeconds": 0})
            elif phase(pod) == "Pending":
                writer.timed("PATCH", f"{PODS}/{name}/status", running, content_type=MERGE_PATCH)


def rollout_ms(target: Target, plural: str, method: str, obj: Object) -> float:
    """Create or patch a workload, and return the time until it has only updated and ready Pods."""
    collection, begin = f"{APPS}/{plural}", time.perf_counter()
    with contextlib.closing(Connection(target)) as connection:
        if method == "POST":
            written = connection.call(method, collection, obj)
        else:
            written = connection.call(method, f"{collection}/{obj['metadata']['name']}", obj, content_type=MERGE_PATCH)
        done = dict.fromkeys(("replicas", "updatedReplicas", "readyReplicas"), written["spec"]["replicas"])
        done["observedGeneration"] = written["metadata"]["generation"]
        events = connection.watch(collection, written["metadata"]["resourceVersion"])
        next(event for event in events if done.items() <= event["object"]["status"].items())
    return 1000 * (time.perf_counter() - begin)


def durations_ms(target: Target) -> dict[str, float]:
    deployment = workload("web", REPLICAS, strategy={"rollingUpdate": {"maxSurge": SURGE, "maxUnavailable": 0}})
    update = {"metadata": {"name": "web"}, "spec": {"template": {"spec": pod_spec("app:2")}}}
    with contextlib.closing(Connection(target)) as connection, ThreadPoolExecutor(1) as pool:
        connection.create_namespace("steps")
        connection.call("POST", "/api/v1/nodes", {"metadata": {"name": "roomy"}} | node_status())
        connection.close()  # the server may not keep it open for so long
        kubelet = pool.submit(run_kubelet, target)
        try:
            rollout_ms(target, "deployments", "POST", deployment)
            update_ms = rollout_ms(target, "deployments", "PATCH", update)
            start_ms = rollout_ms(target, "statefulsets", "POST", workload("db", MEMBERS))
        finally:
            connection.call("POST", PODS, {"metadata": {"name": LAST_POD}, "spec": pod_spec("app:1")})
            kubelet.result()
    return {f"Update {REPLICAS} Pods, {SURGE} at a time": update_ms, f"Start a StatefulSet of {MEMBERS} Pods": start_ms}
