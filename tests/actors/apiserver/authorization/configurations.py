"""Parts of an AuthorizationConfiguration with a webhook."""

from typing import Any

KUBECONFIG = """
clusters: [{name: c, cluster: {server: "https://hook.example/authorize", insecure-skip-tls-verify: true}}]
users: [{name: u, user: {token: secret}}]
contexts: [{name: x, context: {cluster: c, user: u}}]
current-context: x
"""


def hook(**more: Any) -> dict[str, Any]:
    webhook = {
        "timeout": "3s", "subjectAccessReviewVersion": "v1", "failurePolicy": "NoOpinion",
        "connectionInfo": {"type": "KubeConfigFile", "kubeConfigFile": "hook.yaml"}, **more,
    }  # fmt: skip
    return {"type": "Webhook", "name": "hook", "webhook": webhook}


def configuration(*authorizers: dict[str, Any]) -> dict[str, Any]:
    return {
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthorizationConfiguration",
        "authorizers": list(authorizers),
    }  # fmt: skip
