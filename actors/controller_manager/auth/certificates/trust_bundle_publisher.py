"""Publishes the CA of the API server's serving certificate as a ClusterTrustBundle.

The name contains a hash of the content. When the CA changes, the new bundle is created before the old one is deleted,
so Pods that select the signer always find one.
"""

import hashlib
from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.auth.ca_controller import CaController
from kubus.actors.controller_manager.control_loop.actions import Action, Create, Delete, Failure, Update
from kubus.api.meta import key_of
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.certificates_v1 import ClusterTrustBundle


BUNDLES = "clustertrustbundles.certificates.k8s.io"
SIGNER = "kubernetes.io/kube-apiserver-serving"
HASH_CHARS = 24  # as in Kubernetes


def reconcile(published: Iterable[ClusterTrustBundle], certificate: str) -> list[Action]:
    name = f"{SIGNER.replace('/', ':')}:{hashlib.sha256(certificate.encode()).hexdigest()[:HASH_CHARS]}"
    spec = {"signerName": SIGNER, "trustBundle": certificate}
    outdated = {key_of(bundle): bundle for bundle in published}
    current = outdated.pop(name, None)
    if current is None:
        kind = {"apiVersion": "certificates.k8s.io/v1", "kind": "ClusterTrustBundle"}
        return [Create(BUNDLES, {**kind, "metadata": {"name": name}, "spec": spec})]
    if current["spec"] != spec:
        return [Update(BUNDLES, {**current, "spec": spec})]
    return [Delete.of(BUNDLES, bundle) for bundle in outdated.values()]


class TrustBundlePublisher(CaController):
    name = "kube-apiserver-serving-clustertrustbundle-publisher"

    def register_watches(self) -> None:
        self.bundles = self.watch(
            ResourceName["ClusterTrustBundle"](BUNDLES),
            lambda key, old, new: (SIGNER,),
            field_selector=f"spec.signerName={SIGNER}",
        )

    def keys_affected_by_ca(self) -> Iterable[str]:
        return (SIGNER,)

    async def on_caches_synced(self) -> None:
        self.queue.add(SIGNER)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        return reconcile(self.bundles.list(), self.ca.content.decode())
