"""The csrapproving controller, which automatically approves kubelet CertificateSigningRequests (CSRs).

Renewing a node's own client certificate requires the `selfnodeclient` permission. Joining with a bootstrap token
requires `nodeclient`. Kubelets on worker machines also renew their serving certificates. These are approved only for
the names in the cluster config or in the node's join record. All other CSRs need manual approval.
"""

from typing import TYPE_CHECKING

import msgspec

from kubus.actors.controller_manager.auth.certificates.signers import (
    KUBELET_CLIENT_SIGNER,
    KUBELET_SERVING_SIGNER,
    NODE_PREFIX,
    RESOURCE,
    alternative_names,
    common_name,
    has_condition,
    is_valid_for_signer,
    parse_certificate_request,
    status_with_condition,
)
from kubus.actors.controller_manager.control_loop.actions import Action, Failure, Update
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.api.addresses import kubelet_names, nodes_on_same_machine
from kubus.api.config import ClusterConfig
from kubus.api.errors import none_if_not_found
from kubus.api.machine.joined_nodes import NAMESPACE, node_from_secret, secret_name
from kubus.api.names import dns_subdomain
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.authorization_v1 import ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec
    from kubus.api_types.certificates_v1 import CertificateSigningRequest
    from kubus.api_types.core_v1 import Secret

SECRETS: ResourceName[Secret] = ResourceName("secrets")
SUBJECT_ACCESS_REVIEWS = ResourceName["SubjectAccessReview"]("subjectaccessreviews.authorization.k8s.io")
NODE_CLIENT, SELF_NODE_CLIENT = "nodeclient", "selfnodeclient"
SERVING_CERT_PERMISSION = "serving"
_APPROVAL_MESSAGES = {
    SERVING_CERT_PERMISSION: "Auto approving kubelet serving certificate: its names match the cluster config.",
    SELF_NODE_CLIENT: "Auto approving self kubelet client certificate after SubjectAccessReview.",
    NODE_CLIENT: "Auto approving kubelet client certificate after SubjectAccessReview.",
}


def permissions_needed_for_approval(csr: CertificateSigningRequest) -> list[str]:
    """Return the permissions of which the requester needs one for a CSR to be auto-approved, or [] if it cannot be."""
    if has_condition(csr, ("Approved", "Denied", "Failed")) or not is_valid_for_signer(csr, KUBELET_CLIENT_SIGNER):
        return []
    is_own = common_name(parse_certificate_request(csr)) == csr["spec"].get("username")
    return [SELF_NODE_CLIENT, NODE_CLIENT] if is_own else [NODE_CLIENT]


def is_own_serving_request(csr: CertificateSigningRequest, config: ClusterConfig) -> bool:
    """Return whether a kubelet requests a serving certificate that contains only the names of its own machine."""
    if has_condition(csr, ("Approved", "Denied", "Failed")) or not is_valid_for_signer(csr, KUBELET_SERVING_SIGNER):
        return False
    request = parse_certificate_request(csr)
    node = common_name(request).removeprefix(NODE_PREFIX)
    if common_name(request) != csr["spec"].get("username") or node not in config.nodes:
        return False
    names = {str(name.value) for name in alternative_names(request)}
    return names <= set(kubelet_names(config, nodes_on_same_machine(config, node)))


def build_access_review(csr: CertificateSigningRequest, permission: str) -> SubjectAccessReview:
    """Return a SubjectAccessReview that checks whether a CSR's requester has a permission such as `nodeclient`."""
    spec = csr["spec"]
    subject: SubjectAccessReviewSpec = {
        "user": spec.get("username", ""),
        "uid": spec.get("uid", ""),
        "groups": spec.get("groups") or [],
        "extra": spec.get("extra") or {},
    }
    attributes: ResourceAttributes = {
        "group": "certificates.k8s.io",
        "resource": "certificatesigningrequests",
        "subresource": permission,
        "verb": "create",
        "version": "*",
    }
    return {
        "kind": "SubjectAccessReview",
        "apiVersion": "authorization.k8s.io/v1",
        "spec": {**subject, "resourceAttributes": attributes},
    }


def approve_request(csr: CertificateSigningRequest, permission: str, now_s: float) -> list[Action]:
    approved = status_with_condition(csr, "Approved", "AutoApproved", _APPROVAL_MESSAGES[permission], now_s)
    return [Update(RESOURCE, {**csr, "status": approved}, subresource="approval")]


class CsrApprovingController(Controller):
    name = "csrapproving"
    workers = 2

    def register_watches(self) -> None:
        self.requests = self.watch(ResourceName["CertificateSigningRequest"](RESOURCE))

    def is_addon_work(self, key: str) -> bool:
        csr = self.requests.get(key)
        return csr is not None and csr["spec"].get("signerName") == KUBELET_SERVING_SIGNER

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        csr = self.requests.get(key)
        if csr is None:
            return []
        if is_own_serving_request(csr, await self._config_with_joined_node(csr)):
            return approve_request(csr, SERVING_CERT_PERMISSION, self.clock.wall())
        for permission in permissions_needed_for_approval(csr):
            response = await self.api.create(SUBJECT_ACCESS_REVIEWS, build_access_review(csr, permission))
            if (response.get("status") or {}).get("allowed"):
                return approve_request(csr, permission, self.clock.wall())
        return []

    async def _config_with_joined_node(self, csr: CertificateSigningRequest) -> ClusterConfig:
        """Return the cluster config, extended with the requesting node if that node joined later."""
        config, node = self.context.config, csr["spec"].get("username", "").removeprefix(NODE_PREFIX)
        if csr["spec"].get("signerName") != KUBELET_SERVING_SIGNER or node in config.nodes or dns_subdomain(node):
            return config
        secret = await none_if_not_found(self.context.api.get(SECRETS, secret_name(node), NAMESPACE))
        if secret is None:
            return config
        known = node_from_secret(secret)
        if known is None or known.config is None:
            return config
        return msgspec.structs.replace(config, nodes={**config.nodes, node: known.config})
