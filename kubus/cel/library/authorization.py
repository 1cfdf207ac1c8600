"""The Kubernetes CEL `authorizer` library, which runs authorization checks from policies and webhook conditions.

    authorizer.group('apps').resource('deployments').namespace('web').check('create').allowed()
    authorizer.path('/healthz').check('get').reason()
    authorizer.serviceAccount('web', 'builder').group('').resource('pods').check('get').allowed()

Each intermediate value is an opaque message that holds the attributes collected so far as JSON. The authorization
callback is not part of the value. Callers set it with `deciding` and evaluate on the same thread.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

import orjson

from kubus.cel import opaque
from kubus.cel.library.declarations import AUTHORIZER, BOOL, STRING, declare, method

Question = dict[str, str]
Decide = Callable[[Question], tuple[bool, str]]  # -> (allowed, reason)

_DECIDE: ContextVar[Decide] = ContextVar("who decides")
_OUTCOME = "outcome"


@contextmanager
def deciding(decide: Decide) -> Iterator[None]:
    """Use `decide` for the authorization checks of expressions that are evaluated in this context."""
    token = _DECIDE.set(decide)
    try:
        yield
    finally:
        _DECIDE.reset(token)


def authorizer(**said: str) -> Any:
    """Return an `authorizer` value. `said` holds preset attributes, such as the resource of the request."""
    return opaque.make("Authorizer", orjson.dumps(said).decode())


def _attribute_setter(*names: str) -> Callable[..., Any]:
    def add(value: Any, *texts: str) -> Any:
        return authorizer(**_attributes(value), **dict(zip(names, texts, strict=True)))

    return add


def _attributes(value: Any) -> Question:
    return orjson.loads(opaque.text_of(value))


def _check(value: Any, verb: str) -> Any:
    said = _attributes(value)
    if not said.keys() & {"resource", "path"}:
        raise ValueError("neither a resource nor a path was given")
    allowed, reason = _DECIDE.get()({**said, "verb": verb})
    return authorizer(outcome="yes" if allowed else "no", reason=reason)


def _is_allowed(value: Any) -> bool:
    return _attributes(value).get(_OUTCOME) == "yes"


def functions() -> list[Any]:
    steps = {
        "group": ("group",),
        "resource": ("resource",),
        "subresource": ("subresource",),
        "namespace": ("namespace",),
        "name": ("name",),
        "path": ("path",),
        "fieldSelector": ("fieldSelector",),
        "labelSelector": ("labelSelector",),
        "serviceAccount": ("accountNamespace", "accountName"),
    }
    return [
        *(
            declare(
                name,
                method(f"authorizer_{name}", AUTHORIZER, [AUTHORIZER, *[STRING] * len(keys)], _attribute_setter(*keys)),
            )
            for name, keys in steps.items()
        ),
        declare("check", method("authorizer_check", AUTHORIZER, [AUTHORIZER, STRING], _check)),
        declare("allowed", method("decision_allowed", BOOL, [AUTHORIZER], _is_allowed)),
        declare(
            "reason",
            method("decision_reason", STRING, [AUTHORIZER], lambda value: _attributes(value).get("reason", "")),
        ),
        declare("errored", method("decision_errored", BOOL, [AUTHORIZER], lambda value: False)),
        declare("error", method("decision_error", STRING, [AUTHORIZER], lambda value: "")),
    ]
