"""The rollback that the annotation `deprecated.deployment.rollback.to` of a Deployment requests."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import EmitEvent, Update
from kubus.actors.controller_manager.workloads.deployment import revisions
from kubus.actors.controller_manager.workloads.deployment.revisions import ANNOTATIONS_NOT_COPIED, ROLLBACK_TO
from kubus.api.meta import deep_copy

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import Deployment, ReplicaSet


def requested_rollback(deployment: Deployment, replica_sets: Sequence[ReplicaSet]) -> Update | None:
    """Return the update that rolls back and removes the annotation, if there is one. 0 means the previous revision."""
    revision = revisions.number_annotation(deployment, ROLLBACK_TO)
    if revision is None or deployment["spec"].get("paused"):
        return None
    by_revision = {revisions.revision_of(each): each for each in replica_sets}
    revision = revision or max(sorted(by_revision)[:-1], default=0)
    updated, name = deep_copy(deployment), deployment["metadata"]["name"]
    annotations = updated["metadata"]["annotations"]
    del annotations[ROLLBACK_TO]
    if not revision or (target := by_revision.get(revision)) is None:
        message = "Unable to find the revision to rollback to." if revision else "Unable to find last revision."
        event = EmitEvent(deployment, "Warning", "DeploymentRollbackRevisionNotFound", message)
    elif revisions.same_template(target["spec"]["template"], deployment["spec"]["template"]):
        message = f'The rollback revision contains the same template as current deployment "{name}"'
        event = EmitEvent(deployment, "Warning", "DeploymentRollbackTemplateUnchanged", message)
    else:
        template = updated["spec"]["template"] = deep_copy(target["spec"]["template"])
        template["metadata"]["labels"].pop(revisions.HASH_LABEL, None)
        kept = {key: value for key, value in annotations.items() if key in ANNOTATIONS_NOT_COPIED}
        copied = revisions.annotations_of(target).items()
        updated["metadata"]["annotations"] = kept | {k: v for k, v in copied if k not in ANNOTATIONS_NOT_COPIED}
        message = f'Rolled back deployment "{name}" to revision {revision}'
        event = EmitEvent(deployment, "Normal", "DeploymentRollback", message)
    return Update(revisions.DEPLOYMENTS, updated, done=event)
