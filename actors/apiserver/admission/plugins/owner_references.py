"""The optional OwnerReferencesPermissionEnforcement plugin, which protects `metadata.ownerReferences`.

An owner reference can make the garbage collector delete an object, so changing one requires permission to delete the
object. `blockOwnerDeletion` delays the deletion of the owner, so it requires permission to update the owner's
finalizers.
"""

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.authorization.rules import Attributes
from kubus.api.meta import Object


async def check_permissions(attrs: AdmissionAttributes, obj: Object, old: Object | None) -> None:
    """Raise ApiError (Forbidden) unless the user may make this change to the object's owner references."""
    owners, before = _owner_references(obj), _owner_references(old)
    resource = attrs.resource
    if owners == before or (resource.group_resource, attrs.subresource) == ("pods", "status"):
        return
    if old is not None:
        deletion = Attributes("delete", resource.group, resource.plural, attrs.subresource, attrs.namespace, attrs.name)
        await _require(attrs, deletion, "cannot set an ownerRef on a resource you can't delete")
    blocking = {owner["uid"] for owner in before if owner.get("blockOwnerDeletion")}
    for owner in owners:
        if owner.get("blockOwnerDeletion") and owner["uid"] not in blocking:
            await _check_may_block_deletion(attrs, owner)


async def _check_may_block_deletion(attrs: AdmissionAttributes, owner: Object) -> None:
    if await attrs.deps.authorizer.allows(attrs.identity, Attributes("update", "*", "*", "finalizers", name="*")):
        return
    version, kind = owner["apiVersion"], owner["kind"]
    resource = attrs.deps.registry.by_kind(version, kind)
    if resource is None:
        raise attrs.forbidden(
            f"cannot set blockOwnerDeletion in this case because cannot find RESTMapping for APIVersion {version} "
            f'Kind {kind}: no matches for kind "{kind}" in version "{version}"'
        )
    namespace = attrs.namespace if resource.namespaced else ""
    await _require(
        attrs,
        Attributes("update", resource.group, resource.plural, "finalizers", namespace, owner["name"]),
        "cannot set blockOwnerDeletion if an ownerReference refers to a resource you can't set finalizers on",
    )


async def _require(attrs: AdmissionAttributes, permission: Attributes, message: str) -> None:
    decision = await attrs.deps.authorizer.decide(attrs.identity, permission)
    if not decision.allowed:
        raise attrs.forbidden(f"{message}: {decision.reason}, {decision.failure or '<nil>'}")  # Kubernetes' format


def _owner_references(obj: Object | None) -> list[Object]:
    return [] if obj is None else obj["metadata"].get("ownerReferences") or []
