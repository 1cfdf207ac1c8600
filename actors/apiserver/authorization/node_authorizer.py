"""The Node authorizer, which limits a kubelet to its Node, the Pods bound to it, and the objects that they reference.

RBAC cannot express these relations. With this authorizer, a compromised kubelet exposes only the data of its own Pods.
As with AuthorizeNodeWithSelectors in Kubernetes, lists and watches need a field selector for the kubelet's node. A
process that simulates several nodes is exempt from that. The NodeRestriction plugin checks the objects that it writes.
"""

from kubus.actors.apiserver.authorization.pod_graph import PodGraph
from kubus.actors.apiserver.authorization.rules import Attributes, compile_rules
from kubus.actors.apiserver.request.call import Identity
from kubus.actors.apiserver.storage.cache.selection import value_from_field_selector
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.api import features

READ_VERBS = ["get", "list", "watch"]

# Permissions that every kubelet has on all objects of a resource.
_UNCONDITIONAL_RULES = compile_rules(
    [
        {"verbs": READ_VERBS, "apiGroups": [""], "resources": ["services"]},
        {"verbs": READ_VERBS, "apiGroups": ["storage.k8s.io"], "resources": ["csidrivers"]},
        {"verbs": READ_VERBS, "apiGroups": ["node.k8s.io"], "resources": ["runtimeclasses"]},
        {"verbs": READ_VERBS, "apiGroups": ["discovery.k8s.io"], "resources": ["endpointslices"]},
        {"verbs": READ_VERBS, "apiGroups": ["certificates.k8s.io"], "resources": ["clustertrustbundles"]},
        {"verbs": ["create"], "apiGroups": [""], "resources": ["nodes", "pods"]},
        {"verbs": ["create", "update", "patch"], "apiGroups": ["", "events.k8s.io"], "resources": ["events"]},
        {"verbs": ["create"], "apiGroups": ["authentication.k8s.io"], "resources": ["tokenreviews"]},
        {
            "verbs": ["create"],
            "apiGroups": ["authorization.k8s.io"],
            "resources": ["subjectaccessreviews", "localsubjectaccessreviews"],
        },
        {"verbs": ["create", "get", "list", "watch"], "apiGroups": ["certificates.k8s.io"],
         "resources": ["certificatesigningrequests"]},
    ]
)  # fmt: skip
_UNCONDITIONAL_RESOURCES = frozenset(resource for rule in _UNCONDITIONAL_RULES for resource in rule.resources)
_READ_VERB_SET = frozenset(READ_VERBS)
_OWN_NODE_VERBS = frozenset({"get", "update", "patch"})  # no delete, because recreating the Node would drop its taints
_OWN_VERBS = frozenset({"get", "update", "patch", "delete"})
_LEASE_VERBS = frozenset({"get", "create", "update", "patch", "delete"})
_LEASE_NAMESPACE = "kube-node-lease"
_REFERENCED_BY_PODS = frozenset({"secrets", "configmaps", "persistentvolumeclaims"})
_STATUS_WRITES = frozenset({"get", "update", "patch"})
_PV_PREFIX = b"/registry/persistentvolumes/"
_PVC_PREFIX = b"/registry/persistentvolumeclaims/"
_NODE_SECRETS = ("nodeStageSecretRef", "nodePublishSecretRef", "nodeExpandSecretRef")
_POD_CERTIFICATE_REQUESTS_PREFIX = b"/registry/certificates.k8s.io/podcertificaterequests/"
_RESOURCE_SLICES_PREFIX = b"/registry/resource.k8s.io/resourceslices/"
_VOLUME_ATTACHMENTS_PREFIX = b"/registry/storage.k8s.io/volumeattachments/"


class NodeAuthorizer:
    def __init__(self, cache: WatchCache) -> None:
        self._cache = cache
        self.graph = PodGraph(cache.for_prefix(b"/registry/pods/"))

    def allows(self, identity: Identity, attrs: Attributes) -> bool:
        """Return whether a kubelet may perform a request. `identity.nodes` names the Nodes that the kubelet manages."""
        if not attrs.is_resource:
            return False
        may_match_rule = attrs.resource in _UNCONDITIONAL_RESOURCES and not attrs.subresource
        if may_match_rule and any(rule.allows(attrs) for rule in _UNCONDITIONAL_RULES):
            return True
        if attrs.group:
            return self._allows_non_core_resource(identity, attrs)
        if attrs.resource == "nodes":
            return self._allows_node(identity, attrs)
        if attrs.resource == "pods":
            return self._allows_pod(identity, attrs)
        if attrs.resource in _REFERENCED_BY_PODS:
            return self._allows_object_used_by_pod(identity, attrs)
        if attrs.resource == "persistentvolumes":
            return attrs.verb == "get" and not attrs.subresource and self._is_volume_used_by_node(identity, attrs.name)
        if attrs.resource == "serviceaccounts":
            wanted = attrs.verb == "get" if not attrs.subresource else attrs.subresource == "token"
            return wanted and self._is_referenced_by_node_pods(identity, attrs)
        return False

    def _allows_non_core_resource(self, identity: Identity, attrs: Attributes) -> bool:
        if attrs.group == "coordination.k8s.io" and attrs.resource == "leases":
            return self._allows_lease(identity, attrs)
        if attrs.group == "storage.k8s.io" and not attrs.subresource:
            if attrs.resource == "csinodes":
                return attrs.verb == "create" or (attrs.verb in _OWN_VERBS and attrs.name in identity.nodes)
            if attrs.resource == "volumeattachments":
                return attrs.verb == "get" and self._is_attachment_for_node(identity, attrs.name)
        if (attrs.group, attrs.resource, attrs.subresource) == ("certificates.k8s.io", "podcertificaterequests", ""):
            return self._allows_pod_certificate_request(identity, attrs)
        if attrs.group == "resource.k8s.io":
            if attrs.resource == "resourceslices":
                return self._allows_resource_slice(identity, attrs)
            return (
                attrs.resource == "resourceclaims"
                and attrs.verb == "get"
                and self._is_referenced_by_node_pods(identity, attrs)
            )
        return False

    def _allows_resource_slice(self, identity: Identity, attrs: Attributes) -> bool:
        """Return whether a kubelet may access a ResourceSlice. The NodeRestriction plugin checks create requests."""
        if attrs.subresource:
            return False
        if attrs.verb in _OWN_VERBS:
            return self._cached_spec(_RESOURCE_SLICES_PREFIX, attrs.name).get("nodeName") in identity.nodes
        return attrs.verb == "create" or _selected_node(attrs) in identity.nodes

    def _allows_pod_certificate_request(self, identity: Identity, attrs: Attributes) -> bool:
        if not features.enabled("PodCertificateRequest"):
            return False
        if attrs.verb == "get":
            spec = self._cached_spec(_POD_CERTIFICATE_REQUESTS_PREFIX, f"{attrs.namespace}/{attrs.name}")
            return spec.get("nodeName") in identity.nodes
        return attrs.verb == "create" or (attrs.verb in _READ_VERB_SET and _selected_node(attrs) in identity.nodes)

    def _allows_node(self, identity: Identity, attrs: Attributes) -> bool:
        if attrs.subresource:
            return attrs.name in identity.nodes and attrs.subresource == "status" and attrs.verb in _STATUS_WRITES
        if attrs.verb in _OWN_NODE_VERBS or attrs.verb in ("list", "watch"):
            return attrs.name in identity.nodes or (attrs.verb in _READ_VERB_SET and _simulates_many_nodes(identity))
        return False

    def _allows_lease(self, identity: Identity, attrs: Attributes) -> bool:
        if attrs.namespace != _LEASE_NAMESPACE or attrs.verb not in _LEASE_VERBS:
            return False
        return attrs.verb == "create" or attrs.name in identity.nodes

    def _allows_pod(self, identity: Identity, attrs: Attributes) -> bool:
        """Allow reading, deleting, evicting and updating the status of the Pods on the kubelet's node."""
        if attrs.verb in ("list", "watch") and not attrs.subresource:
            return _selected_node(attrs) in identity.nodes or _simulates_many_nodes(identity)
        allowed = (
            (not attrs.subresource and attrs.verb in ("get", "delete"))
            or (attrs.subresource == "status" and attrs.verb in _STATUS_WRITES)
            or (attrs.subresource == "eviction" and attrs.verb == "create")
        )
        if not allowed:
            return False
        node = self.graph.node_of(attrs.namespace, attrs.name)
        return node is None or node in identity.nodes

    def _allows_object_used_by_pod(self, identity: Identity, attrs: Attributes) -> bool:
        if attrs.resource == "persistentvolumeclaims" and attrs.subresource == "status":
            return attrs.verb in _STATUS_WRITES and self._is_referenced_by_node_pods(identity, attrs)
        if attrs.subresource or not attrs.name or attrs.verb not in _READ_VERB_SET:
            return False
        if self._is_referenced_by_node_pods(identity, attrs):
            return True
        return (
            attrs.resource == "secrets" and attrs.verb == "get" and self._is_csi_secret_of_node_volume(identity, attrs)
        )

    def _is_csi_secret_of_node_volume(self, identity: Identity, attrs: Attributes) -> bool:
        """Return whether a CSI driver needs the Secret to mount a PersistentVolume of one of the node's Pods."""
        wanted = {"namespace": attrs.namespace, "name": attrs.name}
        for claim in self.graph.referenced_names(identity.nodes, "persistentvolumeclaims"):
            found = self._cached_spec(_PVC_PREFIX, "/".join(claim))
            volume = self._cached_spec(_PV_PREFIX, found.get("volumeName") or "")
            bound = volume.get("claimRef") or {}
            source = volume.get("csi") or {}
            if (bound.get("namespace"), bound.get("name")) == claim and wanted in map(source.get, _NODE_SECRETS):
                return True
        return False

    def _is_referenced_by_node_pods(self, identity: Identity, attrs: Attributes) -> bool:
        return self.graph.is_referenced(identity.nodes, attrs.resource, attrs.namespace, attrs.name)

    def _is_volume_used_by_node(self, identity: Identity, volume: str) -> bool:
        """Return whether a PersistentVolume is bound to a claim that one of the node's Pods references."""
        claim = self._cached_spec(_PV_PREFIX, volume).get("claimRef") or {}
        namespace, name = claim.get("namespace", ""), claim.get("name", "")
        return bool(name) and self.graph.is_referenced(identity.nodes, "persistentvolumeclaims", namespace, name)

    def _is_attachment_for_node(self, identity: Identity, attachment: str) -> bool:
        return self._cached_spec(_VOLUME_ATTACHMENTS_PREFIX, attachment).get("nodeName") in identity.nodes

    def _cached_spec(self, prefix: bytes, name: str) -> dict:
        return self._cache.get_content(prefix, name).get("spec") or {}


def _simulates_many_nodes(identity: Identity) -> bool:
    """Return whether the user is a kubelet that simulates several Nodes. A client certificate's user never is one."""
    return len(identity.nodes) > 1


def _selected_node(attrs: Attributes) -> str:
    return value_from_field_selector(attrs.field_selector, "spec.nodeName")
