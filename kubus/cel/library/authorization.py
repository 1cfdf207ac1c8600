"""The Kubernetes CEL `authorizer` library, which runs authorization checks from policies and webhook conditions.

    authorizer.group('apps').resource('deployments').namespace('web').check('create').allowed()
    authorizer.path('/healthz').check('get').reason()
    authorizer.serviceAccount('web', 'builder').group('').resource('pods').check('get').allowed()

Each intermediate value is an opaque message that holds the attributes collected so far as JSON. The authorization
callback is not part of the value. Callers set it with `use_authorizer` and evaluate on the same thread.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

import orjson

from kubus.cel import opaque
from kubus.cel.library.declarations import AUTHORIZER, BOOL, STRING, declare, method

Question = dict[str, str]
Decide = Callable[[Question], tuple[bool, str, str]]  # -> (allowed, reason, error)

_CURRENT_CALLBACK: ContextVar[Decide] = ContextVar("authorize_callback")
_DECISION_KEY = "outcome"


@contextmanager
def use_authorizer(decide: Decide) -> Iterator[None]:
    """Set the callback that decides the CEL `authorizer` checks which are evaluated inside the `with` block."""
    token = _CURRENT_CALLBACK.set(decide)
    try:
        yield
    finally:
        _CURRENT_CALLBACK.reset(token)


def authorizer(**attributes: str) -> Any:
    """Return a CEL `authorizer` value. The keyword arguments preset attributes, such as the resource of the request."""
    return opaque.make("Authorizer", orjson.dumps(attributes).decode())


def _attribute_setter(*names: str) -> Callable[..., Any]:
    def set_attributes(value: Any, *texts: str) -> Any:
        return authorizer(**_decode_attributes(value), **dict(zip(names, texts, strict=True)))

    return set_attributes


def _decode_attributes(value: Any) -> Question:
    return orjson.loads(opaque.text_of(value))


def _check_access(value: Any, verb: str) -> Any:
    attributes = _decode_attributes(value)
    if not attributes.keys() & {"resource", "path"}:
        raise ValueError("authorizer check() needs a resource or a path; call resource() or path() first")
    allowed, reason, error = _CURRENT_CALLBACK.get()({**attributes, "verb": verb})
    return authorizer(outcome="yes" if allowed else "no", reason=reason, error=error)


def _is_decision_allowed(value: Any) -> bool:
    return _decode_attributes(value).get(_DECISION_KEY) == "yes"


def _decision_error(value: Any) -> str:
    return _decode_attributes(value).get("error", "")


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
        declare("check", method("authorizer_check", AUTHORIZER, [AUTHORIZER, STRING], _check_access)),
        declare("allowed", method("decision_allowed", BOOL, [AUTHORIZER], _is_decision_allowed)),
        declare(
            "reason",
            method("decision_reason", STRING, [AUTHORIZER], lambda value: _decode_attributes(value).get("reason", "")),
        ),
        declare("errored", method("decision_errored", BOOL, [AUTHORIZER], lambda value: bool(_decision_error(value)))),
        declare("error", method("decision_error", STRING, [AUTHORIZER], _decision_error)),
    ]
