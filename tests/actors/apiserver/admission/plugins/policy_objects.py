"""Builders of admission policies and their bindings."""

from typing import Any

REGISTRATION = "/apis/admissionregistration.k8s.io/v1"
CMS = "/api/v1/namespaces/default/configmaps"
CONFIG_MAPS = {
    "apiGroups": [""],
    "apiVersions": ["v1"],
    "resources": ["configmaps"],
    "operations": ["CREATE", "UPDATE"],
}


def policy(name: str = "p.example.com", *, kind: str = "Validating", rule: dict = CONFIG_MAPS, **spec: Any) -> dict:
    return {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": f"{kind}AdmissionPolicy",
        "metadata": {"name": name},
        "spec": {"matchConstraints": {"resourceRules": [rule]}, **spec},
    }


def binding(name: str = "b", *, kind: str = "Validating", to: str = "p.example.com", **spec: Any) -> dict:
    actions = {"validationActions": ["Deny"]} if kind == "Validating" else {}
    return {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": f"{kind}AdmissionPolicyBinding",
        "metadata": {"name": name},
        "spec": {"policyName": to, **actions, **spec},
    }


async def install(api, *objects: dict) -> None:
    for obj in objects:
        plural = obj["kind"].lower()
        plural = plural[:-1] + "ies" if plural.endswith("policy") else plural + "s"
        await api.must("POST", f"{REGISTRATION}/{plural}", obj)
    await api.server.barrier.wait_until_fresh()
