"""Validation for SubjectAccessReviews and their variants, which are evaluated but never stored."""

from kubus.actors.apiserver.resources.kinds.pods.placement import (
    LABEL_OPERATORS,
    validate_label_requirement,
    validate_match_expression,
)
from kubus.actors.apiserver.resources.resource import Strategy
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.api.errors import Cause
from kubus.api.meta import Object

_SERVER_SET_METADATA = ("creationTimestamp", "managedFields", "namespace")


class AccessReviewStrategy(Strategy):
    """The strategy for access reviews.

    A self review is about the requesting user. A local review is limited to one namespace.
    """

    def __init__(self, is_self_review: bool = False, is_local_review: bool = False) -> None:
        self.is_self_review = is_self_review
        self.is_local_review = is_local_review

    def validate(self, obj: Object) -> list[Cause]:
        spec, causes = obj.get("spec") or {}, []
        given = [name for name in ("resourceAttributes", "nonResourceAttributes") if spec.get(name) is not None]
        if len(given) == 2:
            detail = "cannot be specified in combination with resourceAttributes"
            causes.append(_non_resource_error(spec[given[1]], detail))
        if not given:
            detail = "exactly one of nonResourceAttributes or resourceAttributes must be specified"
            causes.append(field.invalid("spec.resourceAttributes", None, detail))
        if not self.is_self_review and not spec.get("user") and not spec.get("groups"):
            causes.append(field.invalid("spec.user", "", "at least one of user or group must be specified"))
        metadata = {
            name: value
            for name, value in obj["metadata"].items()
            if name not in _SERVER_SET_METADATA and value is not None
        }
        if metadata:
            detail = "must be empty except for namespace" if self.is_local_review else "must be empty"
            causes.append(
                field.invalid("metadata", go_structs.format_struct(obj["metadata"], "meta_v1.ObjectMeta"), detail)
            )
        if self.is_local_review:
            causes += _validate_local_review(spec, obj["metadata"].get("namespace", ""))
        for name in ("fieldSelector", "labelSelector"):
            causes += _validate_selector(spec.get("resourceAttributes") or {}, name)
        return causes


def _validate_local_review(spec: Object, namespace: str) -> list[Cause]:
    causes, resource, path = [], spec.get("resourceAttributes"), spec.get("nonResourceAttributes")
    if resource is not None and resource.get("namespace", "") != namespace:
        at = "spec.resourceAttributes.namespace"
        causes.append(field.invalid(at, resource.get("namespace", ""), "must match metadata.namespace"))
    if path is not None:
        causes.append(_non_resource_error(path, "disallowed on this kind of request"))
    return causes


def _validate_selector(attributes: Object, name: str) -> list[Cause]:
    selector, at = attributes.get(name), f"spec.resourceAttributes.{name}"
    if selector is None:
        return []
    raw, requirements, causes = selector.get("rawSelector"), selector.get("requirements") or (), []
    if raw and requirements:
        causes.append(field.invalid(f"{at}.rawSelector", raw, "may not specified at the same time as requirements"))
    if not raw and not requirements:
        detail = f"when {at} is specified, requirements or rawSelector is required"
        causes.append(field.required(f"{at}.requirements", detail))
    for i, term in enumerate(requirements):
        causes += _validate_requirement(term, f"{at}.requirements[{i}]", is_label=name == "labelSelector")
    return causes


def _validate_requirement(term: Object, at: str, is_label: bool) -> list[Cause]:
    """Validate a selector requirement. Unknown operators are allowed because a newer client may send them."""
    causes = validate_match_expression(term, at, LABEL_OPERATORS) if term.get("operator") in LABEL_OPERATORS else []
    if is_label:
        return causes + validate_label_requirement(term, at)
    return causes if term.get("key") else [field.required(f"{at}.key", "must be specified"), *causes]


def _non_resource_error(attributes: Object, detail: str) -> Cause:
    shown = go_structs.format_struct(attributes, "authorization_v1.NonResourceAttributes")
    return field.invalid("spec.nonResourceAttributes", shown, detail)
