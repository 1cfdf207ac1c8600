"""Static types of the CEL variables in policies and match conditions. Importing this module loads CEL.

`object` is dynamically typed, because it can be of any kind. `request`, `namespaceObject` and `variables` have fixed
fields, so a misspelled field is detected when the policy is written. The types follow Kubernetes' admission/plugin/cel.
"""

from collections.abc import Mapping

from kubus.actors.apiserver.admission.policies.literals import rewrite_object_literals
from kubus.actors.apiserver.admission.webhooks.conditions import VARIABLE_NAMES
from kubus.cel import declared, literal_checks, typecheck
from kubus.cel.compiler.static_types import Type
from kubus.cel.declared import ANY_STRING, ANYTHING, Declared, list_of, map_of
from kubus.cel.environment import Environment

_BOOL, _INT, _TIMESTAMP = Declared(declared.BOOL), Declared(declared.INT), Declared(declared.TIMESTAMP)


def _object_type(*string_fields: str, **fields: Declared) -> Declared:
    return Declared(declared.OBJECT, fields=dict.fromkeys(string_fields, ANY_STRING) | fields)


_KIND, _RESOURCE = _object_type("group", "version", "kind"), _object_type("group", "version", "resource")
REQUEST_TYPE = _object_type(
    *("subResource", "requestSubResource", "name", "namespace", "operation"),
    kind=_KIND,
    resource=_RESOURCE,
    requestKind=_KIND,
    requestResource=_RESOURCE,
    userInfo=_object_type("username", "uid", groups=list_of(ANY_STRING), extra=map_of(list_of(ANY_STRING))),
    dryRun=_BOOL,
    options=ANYTHING,
)
_NAMESPACE_CONDITION_TYPE = _object_type("status", "type", "message", "reason", lastTransitionTime=_TIMESTAMP)
NAMESPACE_TYPE = _object_type(
    metadata=_object_type(
        *("name", "generateName", "namespace", "uid", "resourceVersion"),
        labels=map_of(ANY_STRING),
        annotations=map_of(ANY_STRING),
        creationTimestamp=_TIMESTAMP,
        deletionGracePeriodSeconds=_INT,
        deletionTimestamp=_TIMESTAMP,
        generation=_INT,
        finalizers=list_of(ANY_STRING),
    ),
    spec=_object_type(finalizers=list_of(ANY_STRING)),
    status=_object_type("phase", conditions=list_of(_NAMESPACE_CONDITION_TYPE)),
)


def check_expression(
    expression: str, more_names: tuple[str, ...], variables: Mapping[str, Declared], mutates: bool
) -> Type:
    """Type-check a CEL expression of a policy or match condition, and return its type. Raises CompileError.

    `variables` holds the types of the policy's variables.
    """
    rewritten = rewrite_object_literals(expression)
    program = _type_check_environment(more_names, variables).compile(rewritten)
    has_objects, allowed = rewritten != expression, ("jsonpatch",) if mutates else ()
    if wrong := literal_checks.find_error(expression, program.serialized(), allowed, has_objects):
        raise wrong
    result = program.static_type()
    return Type.DYN if has_objects and result.parameters else result  # its maps may stand for objects


def _type_check_environment(more_names: tuple[str, ...], variables: Mapping[str, Declared]) -> Environment:
    types = {name: ANYTHING for name in (*VARIABLE_NAMES, *more_names)}
    types["request"] = REQUEST_TYPE
    if "namespaceObject" in types:
        types["namespaceObject"] = NAMESPACE_TYPE
    if "variables" in types:
        types["variables"] = Declared(declared.OBJECT, fields=variables)
    return typecheck.checking_environment(types)
