"""Each operation runs through the Python client and through kubectl, on the same objects in the same cluster.

The results, the stored objects, the warnings and the errors must agree, except as `DIFFERENCES` says.
"""

import json
import re
import shlex
import subprocess
import warnings

import pytest

import kubus
from kubus.harness.cluster import ResettableCluster

pytestmark = [pytest.mark.long, pytest.mark.processes, pytest.mark.timeout(300)]


def manifest(kind, name, api_version="v1", metadata=None, **fields):
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name, **(metadata or {})}, **fields}


def config_map(name, **metadata):
    return manifest("ConfigMap", name, metadata=metadata, data={"color": "blue"})


SPEC = {"containers": [{"name": "a", "image": "a"}], "restartPolicy": "Never"}
BASELINE = [
    manifest("Namespace", "shop"),
    manifest("Node", "idle"),  # it has no kubelet that would change its Pod
    manifest("ConfigMap", "page", metadata={"labels": {"app": "web"}}, data={"color": "red"}),
    config_map("page", namespace="shop"),
    config_map("held", finalizers=["example.com/hold"]),
    manifest("ConfigMap", "fixed", immutable=True),
    manifest("Pod", "web", metadata={"finalizers": ["example.com/hold"]}, spec=SPEC | {"nodeName": "idle"}),
    manifest("Job", "work", "batch/v1", spec={"template": {"spec": SPEC}}),
]
BLUE = {"data": {"color": "blue"}}
GIT = {"spec": SPEC | {"volumes": [{"name": "v", "gitRepo": {"repository": "r"}}]}}
APPLY = "apply --server-side --force-conflicts --field-manager kubus-test"


def write(verb, obj, **options):
    words = {"create": "create", "update": "replace", "apply": APPLY}[verb]
    flags = " ".join(f"--{key}={value}" for key, value in options.items())
    return lambda c: getattr(c, verb)(obj, **options), f"{words} {flags} -f -", obj


def patch(target, body, kind="merge", **options):
    flags = " ".join(f"--{key}={value}" for key, value in options.items())
    command = f"patch {target} --type {kind} {flags} -p '{json.dumps(body)}'"
    return lambda c: c.patch(target, body, kind=kind, **options), command


def delete_if(field, **precondition):
    body = {"preconditions": dict(zip([field], precondition.values(), strict=True))}
    command = "delete --raw /api/v1/namespaces/default/configmaps/page -f -"
    return lambda c: c.delete("cm/page", **precondition), command, body


OPERATIONS = {  # the call, the arguments of kubectl, and its input
    "get": (lambda c: c.get("configmaps", "page"), "get configmaps page"),
    "get a short name": (lambda c: c.get("cm/page"), "get cm/page"),
    "get a kind": (lambda c: c.get("ConfigMap", "page", "shop"), "get ConfigMap page -n shop"),
    "get an object": (lambda c: c.get(config_map("page")), "get -f -", config_map("page")),
    "get at the cluster scope": (lambda c: c.get("ns", "shop", "other"), "get ns shop -n other"),
    "get a missing object": (lambda c: c.get("jobs.batch/none"), "get jobs.batch/none"),
    "get an unknown type": (lambda c: c.get("pots/a"), "get pots/a"),
    "get an empty name": (lambda c: c.get("cm", ""), "get cm ''"),
    "get a deprecated type": (lambda c: c.get("endpoints/kubernetes"), "get endpoints/kubernetes"),
    "list": (lambda c: c.objects("cm", "shop"), "get cm -n shop"),
    "list by label": (lambda c: c.objects("cm", label_selector="app in (web)"), "get cm -A -l 'app in (web)'"),
    "list by field": (
        lambda c: c.objects("cm", field_selector="metadata.name=page"),
        "get cm -A --field-selector metadata.name=page",
    ),
    "list by an invalid label": (lambda c: c.objects("cm", label_selector="a in"), "get cm -A -l 'a in'"),
    "list by an unknown field": (lambda c: c.objects("cm", field_selector="a=b"), "get cm -A --field-selector a=b"),
    "list an empty namespace": (lambda c: c.objects("cm", ""), "get cm -n ''"),
    "create": write("create", config_map("new")),
    "create in a namespace": write("create", config_map("new"), namespace="shop"),
    "create twice": write("create", config_map("page")),
    "create an invalid name": write("create", config_map("New")),
    "create in a missing namespace": write("create", config_map("new", namespace="none")),
    "create a wrong type": write("create", manifest("ConfigMap", "new", data={"a": 1})),
    "create a misspelled field": write("create", manifest("ConfigMap", "new", dta={})),
    "apply a new object": write("apply", config_map("new")),
    "apply a change": write("apply", config_map("page")),
    "apply in a namespace": write("apply", config_map("new"), namespace="shop"),
    "apply in another namespace": write("apply", config_map("new", namespace="shop"), namespace="default"),
    "apply a stale object": write("apply", config_map("page", resourceVersion="1")),
    "apply a misspelled field": write("apply", manifest("ConfigMap", "new", dta={})),
    "apply a deprecated field": write("apply", manifest("PodTemplate", "new", template=GIT)),
    "update": write("update", config_map("page")),
    "update a stale object": write("update", config_map("page", resourceVersion="1")),
    "update a missing object": write("update", config_map("none")),
    "update with a function": (
        lambda c: c.update("cm/page", change=lambda obj: obj["metadata"]["labels"].update(a="b")),
        "label cm/page a=b",
    ),
    "patch": patch("cm/page", BLUE),
    "patch in a namespace": patch("cm/page", {"data": None}, namespace="shop"),
    "patch with JSON": patch("cm/page", [{"op": "remove", "path": "/data"}], "json"),
    "patch a list": patch("pod/web", {"spec": {"containers": [{"name": "a", "image": "b"}]}}, "strategic"),
    "patch a status": patch("pod/web", {"status": {"message": "a"}}, subresource="status"),
    "patch a misspelled field": patch("cm/page", {"metadata": {"lables": {}}}),
    "patch an immutable object": patch("cm/fixed", BLUE),
    "patch a missing object": patch("cm/none", BLUE),
    "delete": (lambda c: c.delete("cm", "page", "shop"), "delete cm page -n shop"),
    "delete an object": (lambda c: c.delete(config_map("page")), "delete -f -", config_map("page")),
    "delete with a finalizer": (lambda c: c.delete("cm/held"), "delete cm/held"),
    "delete a missing object": (lambda c: c.delete("cm/none"), "delete cm/none"),
    "delete an empty name": (lambda c: c.delete("cm", ""), "delete cm ''"),
    "delete two dots": (lambda c: c.delete("cm", ".."), "delete cm .."),
    "delete a percent sign": (lambda c: c.delete("cm", "%70age"), "delete cm %70age"),
    "delete in a malformed namespace": (lambda c: c.delete("cm", "page", "a/b"), "delete cm page -n a/b"),
    "delete a protected namespace": (lambda c: c.delete("ns/default"), "delete ns/default"),
    "delete with a grace period": (
        lambda c: c.delete("pod/web", grace_period_s=77),
        "delete pod/web --grace-period 77",
    ),
    "delete another UID": delete_if("uid", uid="other"),
    "delete another version": delete_if("resourceVersion", resource_version="1"),
    "delete a Job": (lambda c: c.delete("job/work"), "delete job/work"),
    **{
        f"delete with {policy}": (
            lambda c, policy=policy: c.delete("job/work", propagation=policy),
            f"delete job/work --cascade={policy.lower()}",
        )
        for policy in ("Background", "Foreground", "Orphan")
    },
}
DIFFERENCES = {  # the parts of the outcome that differ
    # kubectl asks for strict validation. The client keeps the API's default, on which programs rely, and warns.
    "create a misspelled field": {"result", "stored", "warnings", "error"},
    # kubectl asks for background deletion. The client keeps the API's default, and warns that the Pods stay.
    "delete a Job": {"stored", "warnings"},
    # kubectl falls back to the namespace of its context. The client lists all namespaces.
    "list an empty namespace": {"result"},
}


@pytest.fixture(scope="module")
def cluster():
    with ResettableCluster(real=False) as cluster:
        yield cluster


def normalize(obj):
    """Remove what differs between two runs. The Job and its Pod have generated names and labels."""
    if "job-name" in obj["metadata"].get("labels", {}):
        return obj["kind"], "ownerReferences" in obj["metadata"], "deletionTimestamp" in obj["metadata"]
    volatile = ("uid", "resourceVersion", "creationTimestamp", "deletionTimestamp", "managedFields")
    metadata = {key: value for key, value in obj["metadata"].items() if key not in volatile}
    return json.loads(re.sub(r"kube-api-access-\w+", "token", json.dumps(obj | {"metadata": metadata})))


def through_client(cluster, call):
    result, error = [], ""
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        try:
            result = call(cluster) or []
        except (kubus.ApiError, ValueError) as raised:
            error = str(raised)
    return result, [str(each.message) for each in caught if each.category is kubus.ApiWarning], error


def through_kubectl(cluster, words, stdin=None):
    is_delete = words.startswith("delete")
    command = ["kubectl", *shlex.split(words), "--wait=false" if is_delete else "--output=json"]
    done = subprocess.run(command, input=json.dumps(stdin), env=cluster.environment(), capture_output=True, text=True)
    printed = {"items": []} if is_delete or done.returncode else json.loads(done.stdout)
    warned = re.findall(r"^Warning: (.*)", done.stderr, re.M)
    return printed.get("items", printed), warned, done.stderr if done.returncode else ""


def outcome_of(cluster, run, *arguments):
    cluster.clean()
    cluster.apply(BASELINE)
    cluster.settle()
    result, warned, error = run(cluster, *arguments)
    cluster.settle()
    return {
        "result": list(map(normalize, result if isinstance(result, list) else [result])),
        "stored": [normalize(obj) for kind in ("cm", "pods", "jobs", "podtemplates") for obj in cluster.objects(kind)],
        "warnings": warned,
        "error": re.sub(r"in record \(.*?\)", "in record", error),
    }


@pytest.mark.parametrize("name", OPERATIONS)
def test_the_client_agrees_with_kubectl(cluster, name):
    call, *command = OPERATIONS[name]
    ours, theirs = outcome_of(cluster, through_client, call), outcome_of(cluster, through_kubectl, *command)
    if ours["error"] and ours["error"] in theirs["error"]:  # kubectl adds a prefix, and sometimes advice
        theirs["error"] = ours["error"]
    differing = {part: (ours[part], theirs[part]) for part in ours if ours[part] != theirs[part]}
    assert differing.keys() == DIFFERENCES.get(name, set()), str(differing)
