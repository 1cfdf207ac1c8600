"""Helpers for the Service kube-system/kube-dns and the ConfigMaps of cluster DNS.

The API server creates the Service without a selector, and the `dns` actor on each machine serves it. If the Service has
a selector, it belongs to a custom DNS server such as CoreDNS, and traffic goes to its endpoints.
"""

from collections.abc import Mapping

from kubus.runtime.objects import ReadOnlyObject

DNS_SERVICE_KEY = "kube-system/kube-dns"
OWNER_LABEL, OWNER = "app.kubernetes.io/managed-by", "kubus"
# Replaces OWNER_LABEL on the objects that Helm may adopt, because Helm requires its own value there.
BUILTIN_LABEL = "kubus.io/built-in"
SYSTEM_NAMESPACE = "kube-system"
COREDNS = "coredns"  # the name of the ConfigMap, the Deployment, and the Helm release with its Service
KUBE_DNS = "kube-dns"  # the name of the optional ConfigMap with upstream servers
COREFILE_KEY = "Corefile"
# On a Service that asked for the cluster IP of kube-dns, and got another one.
REQUESTED_ADDRESS_ANNOTATION = "kubus.io/requested-cluster-ip"
FOLLOWS_ANNOTATION = "kubus.io/follows"  # on kube-dns: the name of the Service whose selector it has
# Scripts edit the Corefile with sed, so it keeps kubeadm's layout.
_DEFAULT_COREFILE = """\
.:53 {{
    errors
    health {{
       lameduck 5s
    }}
    ready
    kubernetes {domain} in-addr.arpa ip6.arpa {{
       pods insecure
       fallthrough in-addr.arpa ip6.arpa
       ttl 30
    }}
    prometheus :9153
    forward . /etc/resolv.conf {{
       max_concurrent 1000
    }}
    cache 30
    loop
    reload
    loadbalance
}}
"""


def is_builtin_dns(service: ReadOnlyObject) -> bool:
    """Return whether the built-in DNS server of Kubus, and not one such as CoreDNS, serves this Service."""
    return is_created_by_kubus(service) and not service["spec"].get("selector")


def is_created_by_kubus(obj: ReadOnlyObject) -> bool:
    labels = obj["metadata"].get("labels") or {}
    return labels.get(OWNER_LABEL) == OWNER or BUILTIN_LABEL in labels


def replaces_builtin_dns(service: ReadOnlyObject) -> bool:
    """Return whether a Service other than kube-dns is meant to be the cluster DNS, as that of CoreDNS' chart is."""
    metadata = service["metadata"]
    if metadata.get("namespace") != SYSTEM_NAMESPACE or not (service.get("spec") or {}).get("selector"):
        return False
    is_cluster_service = (metadata.get("labels") or {}).get("kubernetes.io/cluster-service") == "true"
    has_requested_address = REQUESTED_ADDRESS_ANNOTATION in (metadata.get("annotations") or ())
    return has_requested_address or (metadata["name"] == COREDNS and is_cluster_service)


def followed_service(service: ReadOnlyObject | None) -> str:
    """Return the name of the Service to which kube-dns has been handed over, or ""."""
    return "" if service is None else str((service["metadata"].get("annotations") or {}).get(FOLLOWS_ANNOTATION, ""))


def default_dns_settings(domain: str) -> dict[str, str]:
    """Return the data of a new ConfigMap coredns, which describes what the built-in server does without one."""
    return {COREFILE_KEY: _DEFAULT_COREFILE.format(domain=domain)}


def builtin_dns_settings(config_map: ReadOnlyObject | None) -> Mapping[str, str]:
    """Return the data of the ConfigMap coredns, or nothing if it configures the Pods of CoreDNS' chart instead."""
    if config_map is None or (config_map["metadata"].get("labels") or {}).get("helm.sh/chart", "").startswith(
        "coredns-"
    ):
        return {}
    return config_map.get("data") or {}


def addresses_of(service: ReadOnlyObject | None) -> list[str]:
    """Return a Service's cluster IPs, one per IP family. The list is empty if the Service is missing or headless."""
    first = address_of(service)
    return (service["spec"].get("clusterIPs") or [first]) if service is not None and first else []


def address_of(service: ReadOnlyObject | None) -> str:
    """Return a Service's cluster IP, or "" if the Service is missing or headless."""
    address = service["spec"].get("clusterIP") if service is not None else ""
    return address if address and address != "None" else ""
