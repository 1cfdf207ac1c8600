"""Evaluates ValidatingAdmissionPolicies and applies the validationActions of their bindings.

All policies are evaluated before the first denial is returned, so that no warning or audit annotation is lost. The
failurePolicy determines whether an expression error counts as a failed validation or is ignored.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

import orjson

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.admission.policies.bound import MatchedPolicy
from kubus.actors.apiserver.admission.policies.configuration import Binding, Policy, Validation
from kubus.actors.apiserver.admission.policies.expressions import PolicyEvaluation
from kubus.actors.apiserver.admission.policies.parameters import PolicyConfigError
from kubus.actors.apiserver.admission.webhooks.conditions import MatchConditionError, evaluate_with_authorizer
from kubus.api.errors import ApiError
from kubus.api.meta import Object
from kubus.cel.errors import CelError, OutOfBudget

MAX_MESSAGE_BYTES = 5 * 1024  # a longer messageExpression result is ignored, as in Kubernetes
MAX_ANNOTATION_BYTES = 10 * 1024  # a longer audit annotation value is truncated
AUDIT_KEY = "validation.policy.admission.k8s.io/validation_failure"
_STATUS_CODE_BY_REASON = {"Unauthorized": 401, "Forbidden": 403, "RequestEntityTooLarge": 413, "Invalid": 422}


@dataclass(frozen=True, slots=True)
class ValidationFailure:
    """A failed validation. `binding` is "" if the policy as a whole could not be evaluated."""

    policy: str
    binding: str
    message: str
    reason: str = "Invalid"
    index: int = 0


async def enforce_validating_policies(
    policies: Iterable[MatchedPolicy], attrs: AdmissionAttributes, obj: Object | None, old: Object | None
) -> None:
    """Evaluate the policies, add warnings and audit annotations, and raise ApiError for the first denial."""
    denied: list[ValidationFailure] = []
    for bound in policies:
        request: Object | None = None
        for binding in bound.matching_bindings(attrs, obj, old):
            request = request or await bound.build_admission_request(attrs, bound.object_converter(attrs), obj, old)
            for failure in await evaluate_with_authorizer(attrs, _list_failures, bound, binding, attrs, request):
                _apply_validation_actions(attrs, binding, failure, denied)
    if denied:
        raise denial_error(attrs, denied[0])


def denial_error(attrs: AdmissionAttributes, failure: ValidationFailure) -> ApiError:
    """Return the ApiError for a request that a policy denies. The validation's reason selects the status code."""
    by = f"ValidatingAdmissionPolicy '{failure.policy}' with binding '{failure.binding}' denied request"
    message = f"{by}: {failure.message}"
    error = attrs.forbidden(message)
    details = error.details | {"causes": [{"message": message}]}
    return ApiError(_STATUS_CODE_BY_REASON.get(failure.reason, 422), failure.reason, error.message, details)


def _apply_validation_actions(
    attrs: AdmissionAttributes, binding: Binding, failure: ValidationFailure, denied: list[ValidationFailure]
) -> None:
    if "Deny" in binding.actions:
        denied.append(failure)
    if "Warn" in binding.actions:
        attrs.warnings.append(
            f"Validation failed for ValidatingAdmissionPolicy '{failure.policy}' with binding '{failure.binding}': "
            f"{failure.message}"
        )
    if "Audit" in binding.actions:
        failures = orjson.loads(attrs.annotations.get(AUDIT_KEY) or b"[]")
        failures.append(
            {
                "message": failure.message,
                "policy": failure.policy,
                "binding": failure.binding,
                "expressionIndex": failure.index,
                "validationActions": sorted(binding.actions),
            }
        )
        attrs.annotations[AUDIT_KEY] = orjson.dumps(failures).decode()


def _list_failures(
    bound: MatchedPolicy, binding: Binding, attrs: AdmissionAttributes, request: Object
) -> list[ValidationFailure]:
    return list(_iter_validation_failures(bound, binding, attrs, request))


def _iter_validation_failures(
    bound: MatchedPolicy, binding: Binding, attrs: AdmissionAttributes, request: Object
) -> Iterator[ValidationFailure]:
    policy = bound.policy
    try:
        for evaluation in bound.iter_evaluations(attrs, request, binding):
            for i, validation in enumerate(policy.validations):
                failure = _evaluate_validation(policy, binding, evaluation, validation, i)
                if failure is not None:
                    yield failure
            yield from _add_audit_annotations(policy, binding, evaluation.with_new_budget(), attrs)
    except (PolicyConfigError, MatchConditionError, OutOfBudget) as error:
        if policy.fails_closed:
            yield ValidationFailure(policy.name, binding.name, str(error))


def _evaluate_validation(
    policy: Policy, binding: Binding, evaluation: PolicyEvaluation, validation: Validation, index: int
) -> ValidationFailure | None:
    expression = validation.expression.strip()
    try:
        value = evaluation.evaluate(validation.expression)
    except OutOfBudget:
        raise
    except CelError as error:
        if not policy.fails_closed:
            return None
        message = f"expression '{expression}' resulted in error: {error}"
        return ValidationFailure(policy.name, binding.name, message, index=index)
    if value is True:
        return None
    message = _failure_message(evaluation, validation) or f"failed expression: {expression}"
    return ValidationFailure(policy.name, binding.name, message, validation.reason or "Invalid", index)


def _failure_message(evaluation: PolicyEvaluation, validation: Validation) -> str:
    """Return the message for a failed policy validation: the result of its messageExpression, or else its `message`."""
    if validation.message_expression:
        try:
            text = evaluation.evaluate(validation.message_expression)
        except OutOfBudget:
            raise
        except CelError:
            text = ""
        if isinstance(text, str) and _is_valid_message(text.strip()):
            return text.strip()
    return validation.message.strip()


def _is_valid_message(text: str) -> bool:
    return bool(text) and "\n" not in text and len(text.encode()) <= MAX_MESSAGE_BYTES


def _add_audit_annotations(
    policy: Policy, binding: Binding, evaluation: PolicyEvaluation, attrs: AdmissionAttributes
) -> Iterator[ValidationFailure]:
    for key, expression in policy.annotations:
        try:
            value = evaluation.evaluate(expression)
        except OutOfBudget:
            raise
        except CelError as error:
            if policy.fails_closed:
                message = f"valueExpression '{expression.strip()}' resulted in error: {error}"
                yield ValidationFailure(policy.name, binding.name, message)
            continue
        if value is None:
            continue
        if not isinstance(value, str):
            if policy.fails_closed:
                message = f"valueExpression '{expression.strip()}' resulted in unsupported return type"
                yield ValidationFailure(policy.name, binding.name, f"{message}, must be string or null")
            continue
        if value.strip():
            attrs.annotations[f"{policy.name}/{key}"] = value.strip()[:MAX_ANNOTATION_BYTES]
