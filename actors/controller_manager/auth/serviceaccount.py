"""Creates the `default` ServiceAccount and the root CA ConfigMap in each Namespace.

Pod admission requires the ServiceAccount, so the first Pod in a Namespace waits for it. Both objects are watched by
name to avoid caching unrelated ConfigMaps.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.auth.ca_controller import CaController
from kubus.actors.controller_manager.control_loop.actions import Action, Create, Failure, Update
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.api.meta import is_terminating, split_key
from kubus.runtime.objects import Object, ReadOnlyObject, ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import ConfigMap, Namespace, ServiceAccount
    from kubus.api_types.meta_v1 import ObjectMeta

DEFAULT_ACCOUNT = "default"
ROOT_CA_CONFIG_MAP = "kube-root-ca.crt"
_ROOT_CA_DESCRIPTION = (
    "Contains a CA bundle that can be used to verify the kube-apiserver when using internal endpoints such as the "
    "internal service IP or kubernetes.default.svc. No other usage is guaranteed across distributions of Kubernetes "
    "clusters."
)


def is_namespace_active(namespace: Namespace | None) -> bool:
    """Return whether objects can be created in the Namespace."""
    if namespace is None or is_terminating(namespace):
        return False
    return (namespace.get("status") or {}).get("phase", "Active") == "Active"


def reconcile_service_account(namespace: Namespace | None, account: ServiceAccount | None) -> list[Action]:
    if namespace is None or not is_namespace_active(namespace) or account is not None:
        return []
    metadata: ObjectMeta = {"name": DEFAULT_ACCOUNT, "namespace": namespace["metadata"]["name"]}
    return [Create("serviceaccounts", {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata})]


def reconcile_root_ca(namespace: Namespace | None, published: ConfigMap | None, certificate: str) -> list[Action]:
    if namespace is None or not is_namespace_active(namespace):
        return []
    data = {"ca.crt": certificate}
    if published is None:
        metadata: ObjectMeta = {
            "name": ROOT_CA_CONFIG_MAP,
            "namespace": namespace["metadata"]["name"],
            "annotations": {"kubernetes.io/description": _ROOT_CA_DESCRIPTION},
        }
        obj: ConfigMap = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}
        return [Create("configmaps", obj)]
    if published.get("data") == data:
        return []
    return [Update("configmaps", {**published, "data": data})]


class _PerNamespaceController[ObjectT: ReadOnlyObject = Object](Controller):
    """The base class of controllers that keep one object with a fixed name in every Namespace."""

    resource: ResourceName[ObjectT]
    object_name = ""

    def register_watches(self) -> None:
        self.namespaces = self.watch(ResourceName["Namespace"]("namespaces"))
        self.objects = self.watch(
            self.resource,
            lambda key, old, new: (split_key(key)[0],),
            field_selector=f"metadata.name={self.object_name}",
        )

    def get_namespace_and_object(self, key: str) -> tuple[Namespace | None, ObjectT | None]:
        return self.namespaces.get(key), self.objects.get(f"{key}/{self.object_name}")


class ServiceAccountController(_PerNamespaceController["ServiceAccount"]):
    name = "serviceaccount"
    resource, object_name = ResourceName["ServiceAccount"]("serviceaccounts"), DEFAULT_ACCOUNT

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        return reconcile_service_account(*self.get_namespace_and_object(key))


class RootCaPublisher(_PerNamespaceController["ConfigMap"], CaController):
    name = "root-ca-certificate-publisher"
    resource, object_name = ResourceName["ConfigMap"]("configmaps"), ROOT_CA_CONFIG_MAP

    def keys_affected_by_ca(self) -> Iterable[str]:
        return self.namespaces.keys()

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        return reconcile_root_ca(*self.get_namespace_and_object(key), self.ca.content.decode())
