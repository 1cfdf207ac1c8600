"""Turns cases.yaml into requests, and checks the responses."""

from pathlib import Path

import yaml

PLAN = yaml.safe_load(Path(__file__).with_name("cases.yaml").read_text())
ANNOTATION_PREFIX = "scheduler.alpha.kubernetes.io/"


def fixtures():
    """Yield the collection and the body of each object that the cases need."""
    for name, own in PLAN["namespaces"].items():
        annotations = {ANNOTATION_PREFIX + key: value for key, value in own.items()}
        yield "/api/v1/namespaces", {"metadata": {"name": name, "annotations": annotations}}
        yield f"/api/v1/namespaces/{name}/serviceaccounts", {"metadata": {"name": "default"}}
    for url, objects in PLAN["fixtures"].items():
        yield from ((url, obj) for obj in objects)


def pod_url(case):
    return f"/api/v1/namespaces/{case['namespace']}/pods/p"


def requests(case):
    """Yield the method, URL and body of each request of a case."""
    spec = {"containers": [{"name": "c", "image": "i"}]} | case.get("spec", {})
    yield "POST", pod_url(case).removesuffix("/p"), {"metadata": {"name": "p"} | case.get("metadata", {}), "spec": spec}
    if "patch" in case:
        yield "PATCH", f"{pod_url(case)}/{case.get('subresource', '')}".rstrip("/"), case["patch"]


def check(case, status, body):
    if "error" in case:
        code, message = case["error"]
        assert (status, message and body.get("message")) == (code, message), body
    else:
        assert status < 300, body
        assert {name: body["spec"].get(name) for name in case["result"]} == case["result"]


def event(namespace, about):
    involved = {"kind": "Pod", "namespace": namespace, "name": about}
    return {"metadata": {"generateName": "e-"}, "source": {"component": "test"}, "involvedObject": involved}
