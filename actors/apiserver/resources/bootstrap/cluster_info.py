"""The ConfigMap kube-public/cluster-info and the role that lets anonymous clients read it, as kubeadm creates them.

With `apiserver.authentication`, anonymous clients can read it only if that setting allows them its path.
"""

import base64

from kubus.actors.apiserver.request.call import PUBLIC_PATHS
from kubus.actors.apiserver.resources.bootstrap.policy import API_VERSION, RBAC_GROUP
from kubus.actors.apiserver.resources.bootstrap.rules import policy_rule
from kubus.api.addresses import Address
from kubus.api.cluster_dns import OWNER, OWNER_LABEL
from kubus.api.config import ClusterConfig
from kubus.api.meta import Object

NAME = "cluster-info"
ROLE = "kubeadm:bootstrap-signer-clusterinfo"
KUBECONFIG = """\
apiVersion: v1
clusters:
- cluster:
    certificate-authority-data: {ca}
    server: https://{address}
  name: ""
kind: Config
"""


def anonymous_paths(config: ClusterConfig, configured: frozenset[str] | None) -> frozenset[str] | None:
    """Return the paths that accept anonymous requests. An AuthenticationConfiguration takes precedence."""
    if config.cluster_info and config.apiserver.authentication is None:
        return PUBLIC_PATHS | {f"/api/v1/namespaces/kube-public/configmaps/{NAME}"}
    return configured


def build_objects(address: Address, ca_certificate: bytes) -> list[Object]:
    kubeconfig = KUBECONFIG.format(ca=base64.b64encode(ca_certificate).decode(), address=address)
    metadata = {"namespace": "kube-public", "labels": {OWNER_LABEL: OWNER}}
    rbac = {"apiVersion": API_VERSION, "metadata": {**metadata, "name": ROLE}}
    return [
        {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {**metadata, "name": NAME},
            "data": {"kubeconfig": kubeconfig},
        },
        {**rbac, "kind": "Role", "rules": [policy_rule("get", "configmaps", "", NAME)]},
        {
            **rbac,
            "kind": "RoleBinding",
            "roleRef": {"apiGroup": RBAC_GROUP, "kind": "Role", "name": ROLE},
            "subjects": [{"apiGroup": RBAC_GROUP, "kind": "User", "name": "system:anonymous"}],
        },
    ]
