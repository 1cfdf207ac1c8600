"""Reconcile the stored default roles and bindings when an API server starts.

As in Kubernetes, missing rules and subjects are added and none are removed. Those added by an administrator or an
earlier release remain until the object is deleted. Objects with the autoupdate annotation set to "false" are skipped.

The bindings in `OBSOLETE_BINDINGS` are deleted. Earlier releases created them, Kubernetes does not, and they let any
holder of a bootstrap token obtain a certificate for an existing node.
"""

from collections.abc import Iterable

from kubus.actors.apiserver.authorization.rules import compile_rules, uncovered_permissions
from kubus.actors.apiserver.resources.bootstrap.policy import AUTOUPDATE_ANNOTATION, BOOTSTRAP_LABELS, RBAC_GROUP
from kubus.api.meta import Object

OBSOLETE_BINDINGS = {
    "system:node-bootstrapper": "system:bootstrappers",
    "system:certificates.k8s.io:certificatesigningrequests:nodeclient": "system:bootstrappers",
    "system:certificates.k8s.io:certificatesigningrequests:selfnodeclient": "system:nodes",
}


def reconcile_rbac_object(present: Object, wanted: Object) -> Object | None:
    """Return a stored role or binding with the default rules or subjects that it lacks, or None if it lacks none."""
    if not wanted["apiVersion"].startswith(RBAC_GROUP) or is_autoupdate_disabled(present):
        return None
    changed = {**present, "metadata": _merge_metadata(present["metadata"], wanted["metadata"])}
    if "roleRef" in wanted:
        changed["subjects"] = _append_missing_items(present.get("subjects"), wanted["subjects"])
    elif "aggregationRule" in wanted:
        selectors = (present.get("aggregationRule") or {}).get("clusterRoleSelectors")
        wanted_selectors = wanted["aggregationRule"]["clusterRoleSelectors"]
        changed["aggregationRule"] = {"clusterRoleSelectors": _append_missing_items(selectors, wanted_selectors)}
    else:
        changed["rules"] = _append_missing_rules(present.get("rules") or [], wanted["rules"])
    return changed if any(changed[key] != (present.get(key) or []) for key in changed) else None


def is_autoupdate_disabled(present: Object) -> bool:
    return (present["metadata"].get("annotations") or {}).get(AUTOUPDATE_ANNOTATION) == "false"


def is_obsolete_binding(binding: Object) -> bool:
    """Return whether an RBAC binding is in `OBSOLETE_BINDINGS` and still has its original labels and subject."""
    metadata, subjects = binding["metadata"], binding.get("subjects") or []
    is_bootstrapped = BOOTSTRAP_LABELS.items() <= (metadata.get("labels") or {}).items() and not is_autoupdate_disabled(
        binding
    )
    return is_bootstrapped and [subject["name"] for subject in subjects] == [OBSOLETE_BINDINGS.get(metadata["name"])]


def _merge_metadata(present: Object, wanted: Object) -> Object:
    names = (name for name in ("labels", "annotations") if name in wanted)
    return present | {name: wanted[name] | (present.get(name) or {}) for name in names}


def _append_missing_rules(existing: list[Object], wanted: list[Object]) -> list[Object]:
    if existing == wanted:  # the common case
        return existing
    return [*existing, *uncovered_permissions(compile_rules(wanted), compile_rules(existing))]


def _append_missing_items(present: Iterable[Object] | None, wanted: Iterable[Object]) -> list[Object]:
    existing = list(present or ())
    return existing + [one for one in wanted if one not in existing]
