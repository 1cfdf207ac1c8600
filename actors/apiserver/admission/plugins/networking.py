"""Admission plugins for Ingresses and Services.

DefaultIngressClass assigns the default IngressClass to an Ingress that specifies none. DenyServiceExternalIPs (disabled
by default) prevents IP takeover by Services (CVE-2020-8554).
"""

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.api.meta import Object


def deny_new_external_ips(attrs: AdmissionAttributes, service: Object, old: Object | None) -> None:
    had = (old or {"spec": {}})["spec"].get("externalIPs") or ()
    if set(service["spec"].get("externalIPs") or ()) - set(had):
        raise attrs.forbidden("Use of external IPs is denied by admission control")


INGRESS_RESOURCE = "ingresses.networking.k8s.io"
INGRESS_CLASSES_PREFIX = b"/registry/networking.k8s.io/ingressclasses/"
INGRESS_CLASS_ANNOTATION = "kubernetes.io/ingress.class"


def set_default_ingress_class(attrs: AdmissionAttributes, ingress: Object, _: None) -> None:
    """Assign the default IngressClass to an Ingress. Of several defaults, use the newest, breaking ties by name."""
    spec = ingress.setdefault("spec", {})
    if spec.get("ingressClassName") is not None or INGRESS_CLASS_ANNOTATION in (
        ingress["metadata"].get("annotations") or {}
    ):
        return
    if default := attrs.default_class_name(INGRESS_CLASSES_PREFIX, "IngressClass"):
        spec["ingressClassName"] = default
