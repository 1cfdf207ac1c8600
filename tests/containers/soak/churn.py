"""One round of the soak test. Each round does every kind of work, and the seed chooses names, order and details."""

import contextlib
import random
import socket
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import pytest

import kubus
from tests.actors.kubelet.real_pods import container, script
from tests.support.cluster import Cluster
from tests.support.polling import eventually

PORT = 7000
ECHO_SERVER = script(f"trap exit TERM; echo started; nc -ll -p {PORT} -e cat & wait")
CONCURRENT_TASKS = 3
LIMIT_S = 120
WITH_NAMESPACE = "with its namespace"
DELETIONS = (WITH_NAMESPACE, "Background", "Foreground")  # each kind of work takes them in turn

Object = dict[str, Any]


class Task:
    """Creates objects under a name that the cluster has never seen, and deletes them."""

    def __init__(self, cluster: Cluster, client: kubus.Cluster, seed: int, deletion: str) -> None:
        self.cluster, self.client, self.random = cluster, client, random.Random(seed)
        self.name = f"soak{seed:012x}"
        self._deletion = deletion
        self.namespace = self.name if deletion == WITH_NAMESPACE else "default"
        self.labels = {self.name: self.name}
        self._created: list[Object] = []
        if deletion == WITH_NAMESPACE:
            self.create("namespaces")
        self.create("serviceaccounts")

    def create(self, resource: str, name: str = "", **fields: Any) -> Object:
        metadata = {"name": name or self.name, "labels": self.labels}
        self._created.append(self.client.create(resource, {"metadata": metadata, **fields}, self.namespace))
        return self._created[-1]

    def template(self, main: Object, **spec: Any) -> Object:
        spec |= {"containers": [main | {"name": self.name}], "serviceAccountName": self.name}
        return {"metadata": {"labels": self.labels}, "spec": spec | {"terminationGracePeriodSeconds": 1}}

    def wait(self, obj: Object, condition: Any = None) -> None:
        self.client.wait(obj, condition=condition, timeout_s=LIMIT_S)

    def shell(self, pod: str, text: str) -> str:
        return self.client.exec(pod, *script(text), namespace=self.namespace).strip()

    def clean_up(self) -> None:
        """Delete the objects. Those in the task's own namespace are left to the namespace controller."""
        for obj in reversed(self._created):
            if obj["metadata"].get("namespace") != self.name:
                self.client.delete(obj, propagation=None if self._deletion == WITH_NAMESPACE else self._deletion)


def serve(resource: str, task: Task) -> None:
    probe = task.random.choice([{"tcpSocket": {"port": PORT}}, {"exec": {"command": ["true"]}}])
    template = task.template(container(command=ECHO_SERVER, readinessProbe=probe | {"periodSeconds": 1}))
    selector = {"matchLabels": task.labels}
    workload = task.create(resource, spec={"selector": selector, "template": template})
    exposure = task.random.choice([{}, {"type": "NodePort"}, {"clusterIP": "None"}, {"sessionAffinity": "ClientIP"}])
    task.create("services", spec={"selector": task.labels, "ports": [{"port": PORT}], **exposure})
    task.create("networkpolicies", spec={"podSelector": selector, "ingress": [{"ports": [{"port": PORT}]}]})
    task.create("poddisruptionbudgets", spec={"selector": selector, "minAvailable": 1})
    task.wait(workload)
    request = f"echo hello | nc -w 2 {task.name}.{task.namespace}.svc.cluster.local {PORT}"
    eventually(lambda: task.client.exec("resident", *script(request)), "the Service responds", LIMIT_S, interval_s=0.5)


def run_job(exit_status: int, task: Task) -> None:
    template = task.template(container(command=script(f"exit {exit_status}")), restartPolicy="Never")
    job = task.create("jobs", spec={"template": template, "backoffLimit": 0})
    task.wait(job, "Failed" if exit_status else "Complete")


def use_volumes(task: Task) -> None:
    task.create("configmaps", data={"key": task.name})
    task.create("secrets", stringData={"key": task.name})
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "32Mi"}}}
    task.create("persistentvolumeclaims", spec=claim)
    task.create("persistentvolumeclaims", f"{task.name}-disk", spec=claim | {"storageClassName": "virtual-disk"})
    volumes = [
        {"name": "config", "configMap": {"name": task.name}},
        {"name": "secret", "secret": {"secretName": task.name}},
        {"name": "memory", "emptyDir": {"medium": "Memory"}},
        {"name": "claim", "persistentVolumeClaim": {"claimName": task.name}},
        {"name": "disk", "persistentVolumeClaim": {"claimName": f"{task.name}-disk"}},
    ]
    mounts = [{"name": volume["name"], "mountPath": f"/{volume['name']}"} for volume in volumes]
    task.random.choice(mounts[2:])["subPath"] = task.name
    template = task.template(container(command=ECHO_SERVER, volumeMounts=mounts), volumes=volumes)
    task.wait(task.create("pods", spec=template["spec"]), "Ready")
    assert task.shell(task.name, "cat /config/key /secret/key | tee /memory/a /claim/a /disk/a") == task.name * 2


def crash(task: Task) -> None:
    pod = task.create("pods", spec=task.template(container(command=script("exit 1")))["spec"])
    task.wait(pod, lambda pod: any(each["restartCount"] for each in pod["status"].get("containerStatuses", ())))


def stay_pending(task: Task) -> None:
    missing_image = container(image=f"kubus.local/{task.name}", imagePullPolicy="Never")
    for index, (reason, template) in enumerate(
        [
            ("Unschedulable", task.template(container(), nodeSelector=task.labels)),
            ("ErrImageNeverPull", task.template(missing_image)),
        ]
    ):
        pod = task.create("pods", f"{task.name}-{index}", spec=template["spec"])
        task.wait(pod, lambda pod, reason=reason: reason in str(pod["status"]))


def define_resource(task: Task) -> None:
    group, kind = f"{task.name}.example.com", task.name.title()
    resource = f"{task.name}s.{group}"
    schema = {"type": "object", "properties": {task.name: {"type": "integer"}}}
    schema["x-kubernetes-validations"] = [{"rule": f"self.{task.name} > 0"}]
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    spec = {"group": group, "names": {"kind": kind, "plural": f"{task.name}s"}, "versions": [version]}
    spec["scope"] = task.random.choice(["Namespaced", "Cluster"])
    task.wait(task.create("customresourcedefinitions", resource, spec=spec), "Established")
    obj = {"apiVersion": f"{group}/v1", "kind": kind, "metadata": {"name": task.name}, task.name: 1}
    task.client.apply(obj, task.namespace)
    with contextlib.closing(task.client.watch(resource, timeout_s=LIMIT_S)) as events:
        assert next(events).object[task.name] == 1
    assert task.name in task.cluster.kubectl("get", "--raw", f"/openapi/v3/apis/{group}/v1")


def open_streams(task: Task) -> None:
    """Use the Pod that stays, because the deletion of a Pod would free what its streams have leaked."""
    client = task.client
    assert task.cluster.kubectl("exec", "-i", "resident", "--", "cat", stdin=task.name) == task.name
    with pytest.raises(kubus.CommandFailedError, match="not found"):
        client.exec("resident", task.name)
    assert "started" in client.logs("resident")
    with client.port_forward("resident", PORT) as port, socket.create_connection(("127.0.0.1", port), LIMIT_S) as peer:
        peer.sendall(b"x")
        assert peer.recv(1) == b"x"
    watch = f"/api/v1/namespaces/{task.namespace}/serviceaccounts?watch=1&timeoutSeconds=1&labelSelector={task.name}"
    assert task.name in task.cluster.kubectl("get", "--raw", watch)


WORK = (
    *(partial(serve, resource) for resource in ("deployments", "statefulsets", "daemonsets")),
    partial(run_job, 0),
    partial(run_job, 1),
    use_volumes,
    crash,
    stay_pending,
    define_resource,
    open_streams,
)


def start_resident_pod(client: kubus.Cluster) -> None:
    pod = {"metadata": {"name": "resident"}, "spec": {"containers": [container(command=ECHO_SERVER)]}}
    client.wait(client.create("pods", pod), timeout_s=LIMIT_S)


def run_round(cluster: Cluster, client: kubus.Cluster, choices: random.Random, number: int) -> None:
    def run(index: int, seed: int) -> None:
        task = Task(cluster, client, seed, DELETIONS[(number + index) % len(DELETIONS)])
        WORK[index](task)
        task.clean_up()

    seeds = [choices.getrandbits(48) for _ in WORK]
    with ThreadPoolExecutor(CONCURRENT_TASKS) as pool:
        list(pool.map(run, choices.sample(range(len(WORK)), len(WORK)), seeds))
