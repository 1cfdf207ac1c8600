"""The optional plugins that restrict on which nodes a Pod runs.

PodNodeSelector adds the node selector of a namespace or of the cluster to new Pods, and denies selectors that are not
on the namespace's whitelist. LimitPodHardAntiAffinityTopology stops a Pod from keeping others out of a whole zone.
"""

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.admission.plugins.settings import parse_node_selector
from kubus.api import errors
from kubus.api.meta import Object

SELECTOR_ANNOTATION = "scheduler.alpha.kubernetes.io/node-selector"
CLUSTER_DEFAULT_KEY = "clusterDefaultNodeSelector"  # the other keys of the plugin's configuration are namespaces
HOSTNAME_LABEL = "kubernetes.io/hostname"


def add_namespace_selector(attrs: AdmissionAttributes, pod: Object, _: None) -> None:
    spec = pod["spec"]
    if selector := _namespace_selector(attrs):
        spec["nodeSelector"] = selector | (spec.get("nodeSelector") or {})
    check_node_selector(attrs, pod, None)


def check_node_selector(attrs: AdmissionAttributes, pod: Object, _: None) -> None:
    selector = pod["spec"].get("nodeSelector") or {}
    if any(selector.get(key, value) != value for key, value in _namespace_selector(attrs).items()):
        raise attrs.forbidden("pod node label selector conflicts with its namespace node label selector")
    whitelist = attrs.deps.admission.node_selectors.get(attrs.namespace)
    if whitelist and not selector.items() <= whitelist.items():
        raise attrs.forbidden("pod node label selector labels conflict with its namespace whitelist")


def _namespace_selector(attrs: AdmissionAttributes) -> dict[str, str]:
    """Return the selector for the Pods of a namespace. An empty annotation overrides the cluster's default."""
    text = attrs.namespace_annotations().get(SELECTOR_ANNOTATION)
    if text is None:
        return attrs.deps.admission.node_selectors.get(CLUSTER_DEFAULT_KEY, {})
    try:
        return parse_node_selector(text)
    except ValueError as error:
        raise errors.ApiError(500, "", str(error)) from error  # Kubernetes' status


def check_anti_affinity_topology(attrs: AdmissionAttributes, pod: Object, _: Object | None) -> None:
    anti_affinity = (pod["spec"].get("affinity") or {}).get("podAntiAffinity") or {}
    for term in anti_affinity.get("requiredDuringSchedulingIgnoredDuringExecution") or ():
        if (key := term.get("topologyKey", "")) != HOSTNAME_LABEL:
            subject = "affinity.PodAntiAffinity.RequiredDuringScheduling"
            raise attrs.forbidden(f"{subject} has TopologyKey {key} but only key {HOSTNAME_LABEL} is allowed")
