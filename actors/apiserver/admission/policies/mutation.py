"""Applies MutatingAdmissionPolicies, whose expressions produce an apply configuration or a JSON patch.

An apply configuration is merged as in server-side apply (maps by field, lists by key), but without field ownership. A
policy is evaluated once per binding and parameter, each time on the result of the previous evaluation.
"""

from dataclasses import dataclass
from typing import Any

import orjson

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.admission.policies.bound import MatchedPolicy
from kubus.actors.apiserver.admission.policies.configuration import Binding, Mutation
from kubus.actors.apiserver.admission.policies.expressions import PolicyEvaluation
from kubus.actors.apiserver.admission.policies.parameters import PolicyConfigError
from kubus.actors.apiserver.admission.webhooks.conditions import MatchConditionError, evaluate_with_authorizer
from kubus.actors.apiserver.resources.apply.kind_types import merge_type_for_kind
from kubus.actors.apiserver.resources.apply.values import (
    InvalidConfigurationError,
    check_list_keys,
    merge_configuration,
)
from kubus.actors.apiserver.resources.patch.patch import apply_admission_patch
from kubus.actors.apiserver.serializer.decode import STRICT, normalize_to_schema
from kubus.api.errors import ApiError
from kubus.api.meta import Object
from kubus.cel.errors import CelError

_TYPE_META_FIELDS = ("apiVersion", "kind")


class MutationError(Exception):
    """A MutatingAdmissionPolicy expression failed, or its result cannot be applied to the object."""


@dataclass(frozen=True, slots=True)
class PolicyMutator:
    """A mutating policy with one of its bindings, matched to a resource and operation."""

    bound: MatchedPolicy
    binding: Binding
    uid: str
    is_reinvoked: bool

    async def mutate(self, attrs: AdmissionAttributes, obj: Object | None, old: Object | None, at_round: int) -> bool:
        """Apply the policy and return whether the object changed. Errors raise ApiError if failurePolicy is Fail."""
        if obj is None or not any(one is self.binding for one in self.bound.matching_bindings(attrs, obj, old)):
            return False
        view = self.bound.object_converter(attrs)
        request = await self.bound.build_admission_request(attrs, view, obj, old)
        try:
            seen = await evaluate_with_authorizer(attrs, self._mutated_object, attrs, request)
        except (PolicyConfigError, MatchConditionError, MutationError) as error:
            if self.bound.policy.fails_closed:
                raise self._denial_error(attrs, str(error)) from error
            return False
        if seen == request["object"]:
            return False
        await view.apply_changes(obj, seen, old)
        return True

    def _mutated_object(self, attrs: AdmissionAttributes, request: Object) -> Object:
        seen: Object = request["object"]
        for evaluation in self.bound.iter_evaluations(attrs, request, self.binding):
            for mutation in self.bound.policy.mutations:
                seen = _apply_mutation(evaluation.with_object(seen), mutation, seen)
        return seen

    def _denial_error(self, attrs: AdmissionAttributes, reason: str) -> ApiError:
        by = f"policy '{self.bound.policy.name}' with binding '{self.binding.name}' denied request"
        error = attrs.forbidden(f"{by}: {reason}")
        return ApiError(422, "Invalid", error.message, error.details | {"causes": [{"message": f"{by}: {reason}"}]})


def create_policy_mutators(bound: MatchedPolicy) -> list[PolicyMutator]:
    policy = bound.policy
    return [
        PolicyMutator(bound, binding, f"{policy.name}/{binding.name}", policy.is_reinvoked)
        for binding, _ in bound.bindings
    ]


def _apply_mutation(evaluation: PolicyEvaluation, mutation: Mutation, seen: Object) -> Object:
    """Return a copy of the object with one mutation applied. Raises MutationError."""
    try:
        value = evaluation.evaluate(mutation.expression)
    except CelError as error:
        raise MutationError(f"expression '{mutation.expression.strip()}' resulted in error: {error}") from error
    if mutation.kind == "JSONPatch":
        return _apply_json_patch(seen, value)
    return _merge_apply_configuration(seen, value)


def _apply_json_patch(seen: Object, value: Any) -> Object:
    if not isinstance(value, list):
        raise MutationError("JSONPatch expression must evaluate to a list of JSONPatch")
    try:
        patched = apply_admission_patch(seen, orjson.dumps(value))
    except (ApiError, orjson.JSONEncodeError) as error:
        raise MutationError(f"JSON Patch: {error}") from error
    return patched


def _merge_apply_configuration(seen: Object, value: Any) -> Object:
    if not isinstance(value, dict):
        raise MutationError("ApplyConfiguration expression must evaluate to an Object")
    for name in _TYPE_META_FIELDS:
        if value.get(name, seen[name]) != seen[name]:
            raise MutationError(f"ApplyConfiguration may not change {name}")
    of = merge_type_for_kind(seen["apiVersion"], seen["kind"])
    config = {name: seen[name] for name in _TYPE_META_FIELDS} | value
    try:
        normalize_to_schema(orjson.loads(orjson.dumps(config)), seen["apiVersion"], seen["kind"], STRICT, [])
        check_list_keys(of, config)
        return orjson.loads(orjson.dumps(merge_configuration(of, seen, config)))
    except (ApiError, InvalidConfigurationError, orjson.JSONEncodeError) as error:
        raise MutationError(f"error applying patch: failed to convert patch object to typed object: {error}") from error
