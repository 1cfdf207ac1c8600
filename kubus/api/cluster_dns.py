"""Helpers for the kube-system/kube-dns Service, through which Pods and tools find the cluster DNS.

The API server creates the Service without a selector, and the `dns` actor on each machine serves it. If the Service has
a selector, it belongs to a custom DNS server such as CoreDNS, and traffic goes to its endpoints.
"""

from kubus.runtime.objects import ReadOnlyObject

DNS_SERVICE_KEY = "kube-system/kube-dns"
OWNER_LABEL, OWNER = "app.kubernetes.io/managed-by", "kubus"


def is_builtin_dns(service: ReadOnlyObject) -> bool:
    """Return whether the built-in DNS server of Kubus, and not one such as CoreDNS, serves this Service."""
    labels = service["metadata"].get("labels") or {}
    return labels.get(OWNER_LABEL) == OWNER and not service["spec"].get("selector")


def addresses_of(service: ReadOnlyObject | None) -> list[str]:
    """Return a Service's cluster IPs, one per IP family. The list is empty if the Service is missing or headless."""
    first = address_of(service)
    return (service["spec"].get("clusterIPs") or [first]) if service is not None and first else []


def address_of(service: ReadOnlyObject | None) -> str:
    """Return a Service's cluster IP, or "" if the Service is missing or headless."""
    address = service["spec"].get("clusterIP") if service is not None else ""
    return address if address and address != "None" else ""
