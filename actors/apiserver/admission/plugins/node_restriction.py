"""The NodeRestriction plugin, which limits the objects that a kubelet can write.

The Node authorizer sees only the URL path. This plugin checks the request body, which holds the name of a new object
and the objects that a Pod references.
"""

from collections.abc import Awaitable, Callable, Iterator, Sequence

from cryptography.x509.oid import NameOID

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.authorization.rules import Attributes
from kubus.actors.apiserver.resources.kinds.access.certificates import parse_csr
from kubus.api import errors
from kubus.api.config import ClusterConfig
from kubus.api.meta import Object
from kubus.api.objects.pod_references import referenced_objects
from kubus.api.objects.pods import MIRROR_ANNOTATION, is_mirror, volume_claim_name

AUDIENCE_VERB = "request-serviceaccounts-token-audience"
SIGNER_VERB = "request-serviceaccounts-podcertificate-signer"
PVC_PREFIX = b"/registry/persistentvolumeclaims/"
PV_PREFIX = b"/registry/persistentvolumes/"
CSI_DRIVER_PREFIX = b"/registry/storage.k8s.io/csidrivers/"


async def check_token_audiences(attrs: AdmissionAttributes, audiences: Sequence[str], pod: Object) -> None:
    """Raise ApiError if a kubelet requests a token audience that the Pod's volumes do not use and RBAC does not allow.

    This is the ServiceAccountNodeAudienceRestriction feature. Without it, a compromised node could authenticate to
    services that none of its Pods use. RBAC can allow more audiences, as image credential providers require, with the
    verb `request-serviceaccounts-token-audience` on a resource named after the audience.
    """
    if len(audiences) > 1:
        raise attrs.forbidden("node may only request 0 or 1 audiences")
    wanted = audiences[0] if audiences else ""
    if wanted in _pod_token_audiences(attrs, pod):
        return
    attributes = Attributes(AUDIENCE_VERB, "", wanted, namespace=attrs.namespace, name=attrs.name, version="v1")
    if not wanted or not await attrs.deps.authorizer.allows(attrs.identity, attributes):
        reason = f'audience "{wanted}" not found in pod spec volume, {attrs.identity.user} is not authorized to request'
        raise attrs.forbidden(f"{reason} tokens for this audience")


def _pod_token_audiences(attrs: AdmissionAttributes, pod: Object) -> Iterator[str]:
    """Yield the audiences of the tokens that a Pod's volumes need. An empty string stands for the API server."""
    for volume in pod["spec"].get("volumes") or ():
        for source in (volume.get("projected") or {}).get("sources") or ():
            if "serviceAccountToken" in source:
                yield source["serviceAccountToken"].get("audience") or ""
        if driver := _csi_driver_name(attrs, pod, volume):
            spec = attrs.deps.cache.get_content(CSI_DRIVER_PREFIX, driver).get("spec") or {}
            for request in spec.get("tokenRequests") or ():
                yield request.get("audience") or ""


def _csi_driver_name(attrs: AdmissionAttributes, pod: Object, volume: Object) -> str:
    """Return the name of the CSI driver of a Pod's volume, or "" if it has none."""
    if "csi" in volume:
        return volume["csi"].get("driver") or ""
    claim = volume_claim_name(pod["metadata"]["name"], volume)
    if not claim:
        return ""
    bound = attrs.deps.cache.get_content(PVC_PREFIX, f"{pod['metadata']['namespace']}/{claim}").get("spec") or {}
    spec = attrs.deps.cache.get_content(PV_PREFIX, bound.get("volumeName") or "").get("spec") or {}
    return (spec.get("csi") or {}).get("driver") or ""


PODS_PREFIX = b"/registry/pods/"
NODES_PREFIX = b"/registry/nodes/"
_KUBELET_SIGNERS = frozenset({"kubernetes.io/kubelet-serving", "kubernetes.io/kube-apiserver-client-kubelet"})
_RESTRICTED_LABEL_PREFIX = "node-restriction.kubernetes.io/"
# Labels in the Kubernetes domains that a kubelet may set on its Node.
_KUBELET_LABELS = frozenset(
    {
        "kubernetes.io/hostname", "kubernetes.io/arch", "kubernetes.io/os", "kubernetes.io/instance-type",
        "beta.kubernetes.io/arch", "beta.kubernetes.io/os", "beta.kubernetes.io/instance-type",
        "failure-domain.beta.kubernetes.io/zone", "failure-domain.beta.kubernetes.io/region",
        "failure-domain.kubernetes.io/zone", "failure-domain.kubernetes.io/region",
        "topology.kubernetes.io/zone", "topology.kubernetes.io/region",
        "node.kubernetes.io/instance-type",
    }
)  # fmt: skip
_KUBELET_LABEL_DOMAINS = ("kubelet.kubernetes.io", "node.kubernetes.io")


def admit_create(attrs: AdmissionAttributes, obj: Object, _: None) -> Awaitable[None] | None:
    check = _CREATE_CHECKS.get(attrs.resource.group_resource)
    return None if check is None else check(attrs, obj)


def admit_update(attrs: AdmissionAttributes, obj: Object, old: Object) -> None:
    group_resource = attrs.resource.group_resource
    if group_resource == "nodes":
        _check_node_label_changes(attrs, obj, old["metadata"].get("labels") or {}, "modify labels")
        if not attrs.subresource and (obj.get("spec") or {}).get("taints") != (old.get("spec") or {}).get("taints"):
            raise attrs.forbidden(f'node "{requesting_node_name(attrs)}" is not allowed to modify taints')
        if (obj["metadata"].get("ownerReferences") or []) != (old["metadata"].get("ownerReferences") or []):
            raise attrs.forbidden(f'node "{requesting_node_name(attrs)}" is not allowed to modify ownerReferences')
    if group_resource == "pods":
        _check_pod_is_on_node(attrs, old, "update pod status for pods")
        if (obj["metadata"].get("labels") or {}) != (old["metadata"].get("labels") or {}):
            raise attrs.forbidden(f'node "{requesting_node_name(attrs)}" cannot update labels through pod status')
        if _resource_claim_statuses(obj) != _resource_claim_statuses(old):
            raise attrs.forbidden(f'node "{requesting_node_name(attrs)}" cannot update resource claim statuses')
    if group_resource == "persistentvolumeclaims":
        for name in ("labels", "annotations", "finalizers", "ownerReferences"):
            if obj["metadata"].get(name) != old["metadata"].get(name):
                raise attrs.forbidden(f'node "{requesting_node_name(attrs)}" is not allowed to modify {name}')


def admit_delete(attrs: AdmissionAttributes, _: None, pod: Object) -> None:
    _check_pod_is_on_node(attrs, pod, "delete pods")


async def admit_token_request(attrs: AdmissionAttributes, request: Object, _: None) -> None:
    """Deny a kubelet's token request unless the token is bound to a Pod on that node."""
    bound = (request.get("spec") or {}).get("boundObjectRef") or {}
    if bound.get("kind") != "Pod" or not bound.get("name"):
        raise attrs.forbidden("node requested token not bound to a pod")
    if not bound.get("uid"):
        raise attrs.forbidden("node requested token with a pod binding without a uid")
    entry = attrs.deps.cache.get(PODS_PREFIX, f"{attrs.namespace}/{bound['name']}")
    if entry is None:
        raise errors.not_found("pods", bound["name"])
    pod = entry.content()
    if pod["metadata"]["uid"] != bound["uid"]:
        raise errors.conflict("pods", bound["name"], "the UID in the bound object reference does not match")
    if (pod.get("spec") or {}).get("nodeName") not in attrs.identity.nodes:
        raise attrs.forbidden("node requested token bound to a pod scheduled on a different node")
    await check_token_audiences(attrs, (request.get("spec") or {}).get("audiences") or [], pod)


def _check_new_pod(attrs: AdmissionAttributes, pod: Object) -> None:
    spec, node = pod["spec"], requesting_node_name(attrs)
    if not is_mirror(pod):
        reason = f'pod does not have "{MIRROR_ANNOTATION}" annotation, node "{node}" can only create mirror pods'
        raise attrs.forbidden(reason)
    if spec.get("nodeName") not in attrs.identity.nodes:
        raise attrs.forbidden(f'node "{node}" can only create pods with spec.nodeName set to itself')
    _check_mirror_pod_owner(attrs, pod["metadata"].get("ownerReferences") or [])
    if spec.get("serviceAccountName"):
        raise attrs.forbidden(f'node "{node}" can not create pods that reference a service account')
    named = sorted({plural for plural, name in referenced_objects(pod) if plural != "serviceaccounts"})
    projected = {kind for source in _projected_volume_sources(spec) for kind in source}
    named += [f"{kind.lower()}s" for kind in ("clusterTrustBundle", "podCertificate") if kind in projected]
    if named:
        raise attrs.forbidden(f'node "{node}" can not create pods that reference {named[0]}')


def _projected_volume_sources(spec: Object) -> list[Object]:
    volumes = spec.get("volumes") or ()
    return [source for volume in volumes for source in (volume.get("projected") or {}).get("sources") or ()]


def _check_mirror_pod_owner(attrs: AdmissionAttributes, owners: list[Object]) -> None:
    """Deny a mirror Pod unless its only owner is the kubelet's Node."""
    node = requesting_node_name(attrs)
    if len(owners) > 1:
        raise attrs.forbidden(f'node "{node}" can only create pods with a single owner reference set to itself')
    owner = owners[0] if owners else {}
    if (owner.get("apiVersion"), owner.get("kind")) != ("v1", "Node") or owner.get("name") not in attrs.identity.nodes:
        raise attrs.forbidden(f'node "{node}" can only create pods with an owner reference set to itself')
    if not owner.get("controller"):
        raise attrs.forbidden(f'node "{node}" can only create pods with a controller owner reference set to itself')
    if owner.get("blockOwnerDeletion"):
        raise attrs.forbidden(f'node "{node}" must not set blockOwnerDeletion on an owner reference')
    entry = attrs.deps.cache.get(NODES_PREFIX, owner["name"])
    if entry is None:
        raise errors.not_found("nodes", owner["name"])
    uid = entry.content()["metadata"]["uid"]
    if owner.get("uid") != uid:
        raise attrs.forbidden(f"node {owner['name']} UID mismatch: expected {owner.get('uid')} got {uid}")


def _check_new_node(attrs: AdmissionAttributes, obj: Object) -> None:
    name = obj["metadata"].get("name", "")
    if name not in attrs.identity.nodes:
        raise attrs.forbidden(f'node "{requesting_node_name(attrs)}" is not allowed to modify node "{name}"')
    _check_node_label_changes(attrs, obj, {}, "set the following labels")


def _require_name_of_own_node(what: str) -> Callable[[AdmissionAttributes, Object], None]:
    def check_object_name(attrs: AdmissionAttributes, obj: Object) -> None:
        if obj["metadata"].get("name") not in attrs.identity.nodes:
            raise attrs.forbidden(f"can only access {what} with the same name as the requesting node")

    return check_object_name


def _check_new_resource_slice(attrs: AdmissionAttributes, obj: Object) -> None:
    if (obj.get("spec") or {}).get("nodeName") not in attrs.identity.nodes:
        raise attrs.forbidden("can only create ResourceSlice with the same NodeName as the requesting node")


def _check_csr_common_name(attrs: AdmissionAttributes, obj: Object) -> None:
    """Deny a kubelet CSR whose common name is not the requesting user."""
    if obj["spec"].get("signerName") not in _KUBELET_SIGNERS:
        return
    try:
        names = parse_csr(obj["spec"].get("request") or "").subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    except ValueError as error:
        raise attrs.forbidden(f"unable to parse csr: {error}") from error
    if [str(name.value) for name in names] != [attrs.identity.user]:
        raise attrs.forbidden(f"can only create a node CSR with CN={attrs.identity.user}")


async def _check_pod_certificate_request(attrs: AdmissionAttributes, request: Object) -> None:
    """Verify the Pod, ServiceAccount and Node of a request, because signers put them in certificates unchecked."""
    spec = request["spec"]
    node, account, signer = (spec.get(name, "") for name in ("nodeName", "serviceAccountName", "signerName"))
    if node not in attrs.identity.nodes:
        own = requesting_node_name(attrs)
        raise attrs.forbidden(f'PodCertificateRequest.Spec.NodeName="{node}", which is not the requesting node "{own}"')
    _get_certificate_subject(attrs, "node", node, spec.get("nodeUID"))
    key = f"{attrs.namespace}/{spec.get('podName', '')}"
    pod = _get_certificate_subject(attrs, "pod", key, spec.get("podUID"))
    if pod["spec"].get("nodeName") != node:
        raise attrs.forbidden(f'pod "{key}" is not running on node "{node}" named in the PodCertificateRequest')
    if is_mirror(pod):
        raise attrs.forbidden(f'pod "{key}" is a mirror pod')
    if account != (actual := pod["spec"].get("serviceAccountName", "")):
        mismatch = f'serviceAccountName ("{account}") that differs from running pod ("{actual}")'
        raise attrs.forbidden(f'PodCertificateRequest for pod "{key}" contains {mismatch}')
    _get_certificate_subject(attrs, "serviceaccount", f"{attrs.namespace}/{account}", spec.get("serviceAccountUID"))
    mounted = (source.get("podCertificate", {}).get("signerName") for source in _projected_volume_sources(pod["spec"]))
    exception = Attributes(SIGNER_VERB, attrs.resource.group, signer.replace("/", ":"), "", attrs.namespace, account)
    if signer not in mounted and not await attrs.deps.authorizer.allows(attrs.identity, exception):
        raise attrs.forbidden(f'pod "{key}" does not mount a podCertificate projected volume for signer "{signer}"')


def _get_certificate_subject(attrs: AdmissionAttributes, kind: str, key: str, uid: str | None) -> Object:
    subject = attrs.deps.cache.get_content(f"/registry/{kind}s/".encode(), key)
    if not subject or subject["metadata"]["uid"] != uid:
        raise attrs.forbidden(
            f'{kind} "{key}" with UID "{uid or ""}" named in the PodCertificateRequest does not exist'
        )
    return subject


def _resource_claim_statuses(pod: Object) -> list[Object]:
    status = pod.get("status") or {}
    return [*(status.get("resourceClaimStatuses") or ()), status.get("extendedResourceClaimStatus") or {}]


def _check_pod_is_on_node(attrs: AdmissionAttributes, pod: Object, what: str) -> None:
    if (pod.get("spec") or {}).get("nodeName") not in attrs.identity.nodes:
        raise attrs.forbidden(f'node "{requesting_node_name(attrs)}" can only {what} with spec.nodeName set to itself')


def _check_node_label_changes(attrs: AdmissionAttributes, obj: Object, before: dict[str, str], what: str) -> None:
    labels = obj["metadata"].get("labels") or {}
    changed = (key for key in labels.keys() | before.keys() if labels.get(key) != before.get(key))
    refused = sorted(key for key in changed if not _is_allowed_label(key))
    if refused:  # the administrator, not the kubelet, has chosen the labels in the API server's config
        configured = _configured_labels(attrs.deps.config, obj["metadata"].get("name", ""))
        refused = [key for key in refused if (key, labels.get(key)) not in configured.items()]
    if refused:
        raise attrs.forbidden(f"is not allowed to {what}: {', '.join(refused)}")


def _configured_labels(config: ClusterConfig, node: str) -> dict[str, str]:
    if node in config.nodes:
        return config.nodes[node].labels
    group = node.rpartition("-")[0]
    if group in config.nodes and config.nodes[group].count > 1:
        return config.nodes[group].labels
    return config.pools[group].node.labels if group in config.pools else {}


def _is_allowed_label(key: str) -> bool:
    domain = key.partition("/")[0] if "/" in key else ""
    if not (_is_within_domain(domain, "kubernetes.io") or _is_within_domain(domain, "k8s.io")):
        return True
    if key.startswith(_RESTRICTED_LABEL_PREFIX):
        return False
    return key in _KUBELET_LABELS or any(_is_within_domain(domain, allowed) for allowed in _KUBELET_LABEL_DOMAINS)


def _is_within_domain(domain: str, parent: str) -> bool:
    return domain == parent or domain.endswith("." + parent)


def requesting_node_name(attrs: AdmissionAttributes) -> str:
    return min(attrs.identity.nodes, default="")


# The check for a new object, by resource.
_CREATE_CHECKS: dict[str, Callable[[AdmissionAttributes, Object], Awaitable[None] | None]] = {
    "nodes": _check_new_node,
    "pods": _check_new_pod,
    "leases.coordination.k8s.io": _require_name_of_own_node("node lease"),
    "csinodes.storage.k8s.io": _require_name_of_own_node("CSINode"),
    "resourceslices.resource.k8s.io": _check_new_resource_slice,
    "certificatesigningrequests.certificates.k8s.io": _check_csr_common_name,
    "podcertificaterequests.certificates.k8s.io": _check_pod_certificate_request,
}
