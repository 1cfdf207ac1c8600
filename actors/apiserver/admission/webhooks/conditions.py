"""Evaluates matchConditions, the CEL expressions that decide whether a webhook or policy applies to a request.

All conditions must be true. A false condition takes precedence over errors in the others, and the failurePolicy handles
any remaining error. The conditions share a separate CEL cost budget.

This module also builds the CEL variables that conditions and policies share: object, oldObject, request and authorizer.
Importing it loads CEL.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any

import orjson

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.authorization.rules import Attributes
from kubus.actors.apiserver.request.call import AUTHENTICATED, Identity
from kubus.api.meta import Object
from kubus.cel.cost.limits import MATCH_CONDITIONS, Budget
from kubus.cel.environment import dynamic_environment
from kubus.cel.errors import CelError, OutOfBudget
from kubus.cel.library.authorization import Question, authorizer, use_authorizer

VARIABLE_NAMES = ("authorizer", "authorizer.requestResource", "object", "oldObject", "request")
_OMITTED_REQUEST_FIELDS = frozenset({"uid", "object", "oldObject"})


def build_cel_variables(attrs: AdmissionAttributes, request: Object) -> Object:
    """Return the values of the CEL variables, such as `object` and `request`, for an AdmissionRequest."""
    about = {name: part for name, part in request.items() if name not in _OMITTED_REQUEST_FIELDS and part is not None}
    return {
        "object": request["object"],
        "oldObject": request["oldObject"],
        "request": about,
        "authorizer": authorizer(),
        "authorizer.requestResource": authorizer(**_request_authorization_check(attrs)),
    }


class _DecisionNeededError(Exception):
    """Interrupts the evaluation of CEL at a check that only an authorization webhook can decide."""

    def __init__(self, question: Question) -> None:
        super().__init__(question)
        self.question = question


async def evaluate_with_authorizer[T](attrs: AdmissionAttributes, evaluate: Callable[..., T], *args: Any) -> T:
    """Call a function that evaluates CEL expressions, and decide their `authorizer` checks.

    CEL cannot wait for a webhook. The function is therefore interrupted at each new check that needs one, and called
    again when the decision is known. It must be safe to repeat. The cost limits of CEL allow only a few checks.
    """
    while True:
        try:
            with use_authorizer(partial(_check_authorization, attrs)):
                return evaluate(*args)
        except _DecisionNeededError as needed:
            question = needed.question
        decision = await attrs.deps.authorizer.decide(*_parse_question(attrs, question))
        attrs.decisions = (attrs.decisions or {}) | {orjson.dumps(question): decision}


def _check_authorization(attrs: AdmissionAttributes, question: Question) -> tuple[bool, str, str]:
    found = (attrs.decisions or {}).get(orjson.dumps(question))
    found = found or attrs.deps.authorizer.decide_at_once(*_parse_question(attrs, question))
    if found is None:
        raise _DecisionNeededError(question)
    return bool(found.allowed), found.reason, found.failure


def _parse_question(attrs: AdmissionAttributes, question: Question) -> tuple[Identity, Attributes]:
    identity = attrs.identity
    if "accountName" in question:
        namespace, name = question.get("accountNamespace", ""), question["accountName"]
        groups = ("system:serviceaccounts", f"system:serviceaccounts:{namespace}", AUTHENTICATED)
        identity = Identity(f"system:serviceaccount:{namespace}:{name}", groups)
    if "path" in question:
        attributes = Attributes(question["verb"], path=question["path"], is_resource=False)
    else:
        attributes = Attributes(
            question["verb"],
            question.get("group", ""),
            question["resource"],
            question.get("subresource", ""),
            question.get("namespace", ""),
            question.get("name", ""),
            field_selector=question.get("fieldSelector", ""),
            version="*",
        )
    return identity, attributes


def _request_authorization_check(attrs: AdmissionAttributes) -> Question:
    values = {
        "group": attrs.resource.group,
        "resource": attrs.resource.plural,
        "subresource": attrs.subresource,
        "namespace": attrs.namespace,
        "name": attrs.name,
    }
    return {name: text for name, text in values.items() if text}


class MatchConditionError(Exception):
    """A match condition could not be evaluated, and no other condition was false."""


def all_conditions_match(
    conditions: Iterable[tuple[str, str]],
    inputs: Mapping[str, Any],
    names: tuple[str, ...] = VARIABLE_NAMES,
) -> bool:
    """Return whether all matchConditions, given as (name, CEL expression), are true. Raises MatchConditionError."""
    environment, budget = dynamic_environment(*names), Budget(MATCH_CONDITIONS)
    failed: list[str] = []
    for name, expression in conditions:
        try:
            value = environment.compile(expression).evaluate(inputs, budget)
        except OutOfBudget as error:
            raise MatchConditionError(str(error)) from error
        except CelError as error:
            failed.append(f"expression '{expression}' resulted in error: {error}")
            continue
        if value is False:
            return False
        if value is not True:
            failed.append(f"match condition {name!r} is not a bool")
    if failed:
        raise MatchConditionError(", ".join(failed))
    return True
