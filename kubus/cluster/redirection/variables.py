"""The environment variables through which Kubernetes clients find a cluster."""

import os
import sys
from collections.abc import Mapping
from fnmatch import fnmatchcase
from pathlib import Path

# Terraform and Ansible have variables of their own.
KUBECONFIG_VARIABLES = ("KUBECONFIG", "KUBE_CONFIG_PATH", "K8S_AUTH_KUBECONFIG")
# These are replaced instead of removed, because scripts pass them on, as in `kubectl --context "$KUBE_CONTEXT"`.
KUBECONFIG_PATTERNS = ("*_KUBECONFIG", "KUBECONFIG_PATH", "KUBECONFIG_FILE")
CONTEXT_PATTERNS = ("*KUBECONTEXT", "*KUBE_CONTEXT", "KUBECTL_CONTEXT", "KUBERNETES_CONTEXT", "K8S_CONTEXT", "KUBE_CTX")
# These take precedence over a kubeconfig, or over a part of it.
REMOVED_PATTERNS = (
    *("KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT*", "KUBERNETES_PORT", "KUBERNETES_PORT_*"),  # in a Pod
    *("KUBERNETES_MASTER", "KUBERNETES_NAMESPACE", "KUBERNETES_AUTH_*", "KUBERNETES_CERTS_*"),  # client-go and fabric8
    *("HELM_KUBE*", "HELM_NAMESPACE"),
    *("KUBE_CONFIG_PATHS", "KUBE_CTX_*", "KUBE_HOST", "KUBE_USER", "KUBE_PASSWORD", "KUBE_TOKEN"),  # Terraform
    *("KUBE_CLIENT_*_DATA", "KUBE_CLUSTER_CA_CERT_DATA", "KUBE_INSECURE", "KUBE_PROXY_URL", "KUBE_TLS_SERVER_NAME"),
    "PYKUBE_KUBERNETES_SERVICE_*",
    "K8S_AUTH_*",  # Ansible
    "KUBUS_NAME",
)
PROXY_VARIABLES = ("https_proxy", "http_proxy", "all_proxy")
API_HOST = "127.0.0.1"


def redirected(environment: Mapping[str, str], kubeconfig: Path) -> dict[str, str]:
    """Return an environment in which clients use this kubeconfig, and no settings of another cluster."""
    result = {}
    for name, value in environment.items():
        if _matches(name, CONTEXT_PATTERNS):
            result[name] = _read_context(kubeconfig)
        elif _matches(name, KUBECONFIG_PATTERNS) and os.path.isfile(os.path.expanduser(value)):
            result[name] = str(kubeconfig)
        elif not _matches(name, REMOVED_PATTERNS):
            result[name] = value
    if any(value and name.lower() in PROXY_VARIABLES for name, value in environment.items()):
        for name in ("no_proxy", "NO_PROXY"):  # unlike Go, Python sends even requests for localhost to a proxy
            hosts = environment.get(name) or environment.get(name.swapcase())
            result[name] = "*" if hosts == "*" else ",".join(filter(None, (hosts, API_HOST, "localhost")))
    return result | dict.fromkeys(KUBECONFIG_VARIABLES, str(kubeconfig))


def named_kubeconfigs(environment: Mapping[str, str]) -> dict[str, list[Path]]:
    """Return the paths that the variables of any client name, by variable."""
    patterns = (*KUBECONFIG_VARIABLES, *KUBECONFIG_PATTERNS, "KUBE_CONFIG_PATHS")
    return {
        name: [Path(os.path.expanduser(path)) for path in value.split(os.pathsep) if path]
        for name, value in environment.items()
        if _matches(name, patterns)
    }


def _read_context(kubeconfig: Path) -> str:
    from kubus.cluster.keys.kubeconfig_merge import current_context

    return current_context(kubeconfig.read_text())


def users_search_path(environment: Mapping[str, str]) -> str:
    """Return the PATH without the directory that uvx prepends, whose python and kubectl would hide the user's.

    `uv run` prepends the project's environment, which must stay. Unlike uvx, it also activates that environment.
    """
    first, *others = os.get_exec_path(environment)
    prefix = os.path.realpath(sys.prefix)
    is_active = os.path.realpath(environment.get("VIRTUAL_ENV") or sys.base_prefix) == prefix
    is_from_uvx = "UV" in environment and not is_active and os.path.realpath(first) == os.path.join(prefix, "bin")
    return os.pathsep.join(others if is_from_uvx else [first, *others])


def _matches(name: str, patterns: tuple[str, ...]) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)
