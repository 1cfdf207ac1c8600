"""Matches an admission policy and its bindings against a resource and operation, and then against a single request."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from kubus.actors.apiserver.admission.attributes import NAMESPACES_PREFIX, AdmissionAttributes
from kubus.actors.apiserver.admission.policies.configuration import Binding, MatchConstraints, Policy
from kubus.actors.apiserver.admission.policies.expressions import PolicyEvaluation
from kubus.actors.apiserver.admission.policies.parameters import find_params
from kubus.actors.apiserver.admission.webhooks.conditions import (
    VARIABLE_NAMES,
    all_conditions_match,
    build_cel_variables,
)
from kubus.actors.apiserver.admission.webhooks.review import build_request
from kubus.actors.apiserver.admission.webhooks.rules import RuleMatch
from kubus.actors.apiserver.admission.webhooks.views import WebhookObjectConverter, converter_for_resource
from kubus.actors.apiserver.resources.prepare import new_uid
from kubus.actors.apiserver.resources.resource import Resource
from kubus.api.meta import Object

MATCH_CONDITION_VARIABLES = (*VARIABLE_NAMES, "namespaceObject", "params")


@dataclass(frozen=True, slots=True)
class MatchedPolicy:
    policy: Policy
    match: RuleMatch
    bindings: tuple[tuple[Binding, RuleMatch], ...]

    def matching_bindings(
        self, attrs: AdmissionAttributes, obj: Object | None, old: Object | None
    ) -> Iterator[Binding]:
        """Yield the policy's bindings that match the request."""
        if not _request_matches_constraints(self.policy.constraints, self.match, attrs, obj, old):
            return
        for binding, match in self.bindings:
            if _request_matches_constraints(binding.constraints, match, attrs, obj, old):
                yield binding

    def object_converter(self, attrs: AdmissionAttributes) -> WebhookObjectConverter:
        return converter_for_resource(attrs, self.match.resource)

    async def build_admission_request(
        self, attrs: AdmissionAttributes, view: WebhookObjectConverter, obj: Object | None, old: Object | None
    ) -> Object:
        """Return the AdmissionRequest that the policy's expressions see."""
        return build_request(attrs, view.kinds, new_uid(), await view.convert(obj), await view.convert(old))

    def iter_evaluations(
        self, attrs: AdmissionAttributes, request: Object, binding: Binding
    ) -> Iterator[PolicyEvaluation]:
        """Yield a CEL evaluation of the policy for each of a binding's parameter objects.

        Parameters that fail the policy's matchConditions are skipped. Raises PolicyConfigError or MatchConditionError.
        """
        namespace = _namespace_object(attrs)
        for params in find_params(attrs, self.policy, binding):
            inputs = {**build_cel_variables(attrs, request), "params": params, "namespaceObject": namespace}
            conditions = self.policy.conditions
            if not conditions or all_conditions_match(conditions, inputs, MATCH_CONDITION_VARIABLES):
                yield PolicyEvaluation(inputs, self.policy.variables)


def match_policy_and_bindings(
    policy: Policy, resources: Iterable[Resource], resource: Resource, subresource: str, operation: str
) -> MatchedPolicy | None:
    """Return an admission policy with those of its bindings that apply to a resource and operation, or None."""
    match = policy.constraints.find_match(resources, resource, subresource, operation)
    if match is None:
        return None
    bindings = []
    for binding in policy.bindings:
        found = binding.constraints.find_match(resources, resource, subresource, operation)
        if found is not None:
            bindings.append((binding, found))
    return MatchedPolicy(policy, match, tuple(bindings)) if bindings else None


def _request_matches_constraints(
    constraints: MatchConstraints, match: RuleMatch, attrs: AdmissionAttributes, obj: Object | None, old: Object | None
) -> bool:
    if match.names and attrs.name not in match.names:
        return False
    if constraints.excluded and constraints.excludes(attrs.name, attrs.resource, attrs.subresource, attrs.operation):
        return False
    return constraints.selectors.match(attrs, obj, old)


def _namespace_object(attrs: AdmissionAttributes) -> Object | None:
    if not attrs.namespace or not attrs.resource.namespaced:
        return None
    entry = attrs.deps.cache.get(NAMESPACES_PREFIX, attrs.namespace)
    return entry.decode() if entry is not None else None
