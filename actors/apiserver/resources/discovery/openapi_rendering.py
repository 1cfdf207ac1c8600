"""Render path items as OpenAPI v2 or v3.

A parameter that all operations of a path share is listed once for the path. In v2, common parameters are defined once
and referenced. `dryRun` and `fieldValidation` stay inline because older kubectl versions look for them in the
operations.
"""

import base64
import hashlib
import re
from functools import cache, lru_cache

import orjson

from kubus.actors.apiserver.resources.discovery.openapi_operations import (
    DELETE_OPTIONS,
    PATCH,
    STRING_RESPONSE,
    Operation,
)
from kubus.actors.apiserver.resources.discovery.openapi_paths import PathItem
from kubus.api.meta import Object

V2_REF_PREFIX, V3_REF_PREFIX = "#/definitions/", "#/components/schemas/"  # $ref prefixes in v2 and v3
_STATUS_DESCRIPTIONS = {"200": "OK", "201": "Created", "202": "Accepted"}
_UNAUTHORIZED_RESPONSE = {"description": "Unauthorized"}
_PARAMETER_DESCRIPTIONS = {
    "allowWatchBookmarks": "Request watch events of type BOOKMARK.",
    "command": "The command to run, with one parameter for each argument. It is not run in a shell.",
    "container": "The container name. Optional if the Pod has only one container.",
    "continue": "The token from a previous list response, to get the next page of results.",
    "dryRun": "When present, indicates that modifications should not be persisted. Valid values are: All",
    "fieldManager": "The name of the actor or entity that is making these changes.",
    "fieldSelector": "A selector to restrict the list of returned objects by their fields.",
    "fieldValidation": "What to do with unknown or duplicate fields. Valid values are: Ignore, Warn, Strict",
    "follow": "Keep streaming new log lines.",
    "force": "Take ownership of conflicting fields from other managers. Valid only for apply requests.",
    "gracePeriodSeconds": "The duration in seconds before the object should be deleted.",
    "ignoreStoreReadErrorWithClusterBreakingPotential": "Unsafe: delete the object even if it is unreadable.",
    "insecureSkipTLSVerifyBackend": "Do not verify the certificate of the kubelet that has the log.",
    "labelSelector": "A selector to restrict the list of returned objects by their labels.",
    "limit": "The maximum number of responses to return for a list call.",
    "limitBytes": "The maximum number of log bytes to return.",
    "logpath": "path to the log",
    "namespace": "object name and auth scope, such as for teams and projects",
    "orphanDependents": "Deprecated: use propagationPolicy. Whether to orphan dependent objects.",
    "path": "The URL path to request from the proxied server.",
    "ports": "The ports to forward; needed for WebSockets.",
    "pretty": "If 'true', then the output is pretty printed.",
    "previous": "Return the log of the previous, terminated container instance.",
    "propagationPolicy": "Whether and how garbage collection will be performed.",
    "resourceVersion": "A constraint on what resource versions a request may be served from.",
    "resourceVersionMatch": "How resourceVersion is applied to list calls.",
    "sendInitialEvents": "Start a watch with events for the existing objects.",
    "sinceSeconds": "The maximum age of the returned log lines, in seconds.",
    "stderr": "Stream the container's standard error to the client.",
    "stdin": "Stream the client's input to the container's standard input.",
    "stdout": "Stream the container's standard output to the client.",
    "stream": "Which stream of the container to return: All, Stdout or Stderr.",
    "tailLines": "The number of lines to return from the end of the log.",
    "timeoutSeconds": "The timeout in seconds for the list or watch call, regardless of activity.",
    "timestamps": "Prefix each log line with its timestamp.",
    "tty": "Allocate a terminal (TTY) for the command.",
    "watch": "Watch for changes and return them as a stream of notifications.",
}
_INTEGER_PARAMETERS = frozenset(
    {"gracePeriodSeconds", "limit", "limitBytes", "ports", "sinceSeconds", "tailLines", "timeoutSeconds"}
)
_BOOLEAN_PARAMETERS = frozenset(
    {
        "allowWatchBookmarks", "follow", "force", "ignoreStoreReadErrorWithClusterBreakingPotential",
        "insecureSkipTLSVerifyBackend", "orphanDependents", "previous", "sendInitialEvents", "stderr", "stdin",
        "stdout", "timestamps", "tty", "watch",
    }
)  # fmt: skip
_INLINE_PARAMETERS = ("dryRun", "fieldValidation")
_PATH_PARAMETER_PATTERN = re.compile(r"\{(\w+)\}")


def render_v3_path(item: PathItem) -> Object:
    common = _common_query_parameters(item)
    made: Object = {
        operation.method: _render_v3_operation(operation, tuple(p for p in operation.parameters if p not in common))
        for operation in item.operations
    }
    if parameters := [
        _build_parameter(name, where, item.named) for name, where in _path_level_parameters(item, common)
    ]:
        made["parameters"] = [_to_v3_parameter(parameter) for parameter in parameters]
    return made


def render_v2_path(item: PathItem) -> Object:
    """Return a path item of a v2 document, which refers to `shared_parameters`."""
    common = _common_query_parameters(item)
    made: Object = {
        operation.method: _render_v2_operation(operation, tuple(p for p in operation.parameters if p not in common))
        for operation in item.operations
    }
    if parameters := [
        _parameter_or_reference(name, where, item.named) for name, where in _path_level_parameters(item, common)
    ]:
        made["parameters"] = parameters
    return made


def _common_query_parameters(item: PathItem) -> frozenset[str]:
    """Return the query parameters that all operations of a path share."""
    first, *others = item.operations
    return frozenset(first.parameters).intersection(*(other.parameters for other in others))


def _path_level_parameters(item: PathItem, common: frozenset[str]) -> list[tuple[str, str]]:
    """Return (name, location) for each path-level parameter, sorted by name."""
    found = [(name, "query") for name in common]
    found += [(name, "path") for name in _PATH_PARAMETER_PATTERN.findall(item.path)]
    if item.named and item.operations[0].action != "connect":
        found.append(("pretty", "query"))
    return sorted(found)


def _render_v2_operation(operation: Operation, names: tuple[str, ...]) -> Object:
    made = _common_operation_fields(operation)
    if parameters := [*_v2_body_parameters(operation), *_query_parameters_v2(names)]:
        made["parameters"] = parameters
    responses = {
        status: {"description": _STATUS_DESCRIPTIONS[status], "schema": _schema_reference(response, V2_REF_PREFIX)}
        for status, response in operation.responses.items()
    }
    made["responses"] = {**responses, "401": _UNAUTHORIZED_RESPONSE}
    if operation.consumes:
        made["consumes"] = operation.consumes
    if operation.produces:
        made["produces"] = operation.produces
    made["schemes"] = ("https",)
    return made


def _render_v3_operation(operation: Operation, names: tuple[str, ...]) -> Object:
    made = _common_operation_fields(operation)
    if names:
        made["parameters"] = _query_parameters_v3(names)
    if operation.body:
        content = {media: {"schema": _schema_reference(operation.body, V3_REF_PREFIX)} for media in operation.consumes}
        made["requestBody"] = {"content": content, **({"required": True} if operation.needs_body else {})}
    responses = {
        status: {
            "description": _STATUS_DESCRIPTIONS[status],
            "content": {media: {"schema": _schema_reference(response, V3_REF_PREFIX)} for media in operation.produces},
        }
        for status, response in operation.responses.items()
    }
    made["responses"] = {**responses, "401": _UNAUTHORIZED_RESPONSE}
    return made


def _common_operation_fields(operation: Operation) -> Object:
    """Return the operation fields that are the same in v2 and v3."""
    made: Object = {"operationId": operation.operation_id, "tags": (operation.tag,)}
    if operation.description:
        made["description"] = operation.description
    if operation.action:
        made["x-kubernetes-action"] = operation.action
    if operation.kind is not None:
        group, version, kind = operation.kind
        made["x-kubernetes-group-version-kind"] = {"group": group, "version": version, "kind": kind}
    return made


def _v2_body_parameters(operation: Operation) -> list[Object]:
    if operation.body in _SHARED_BODIES:
        return [_body_parameter_reference(operation.body)]
    return [_body_parameter(operation.body)] if operation.body else []


_SHARED_BODIES = (DELETE_OPTIONS, PATCH)


def _body_parameter(name: str) -> Object:
    body = {"in": "body", "name": "body", "schema": _schema_reference(name, V2_REF_PREFIX)}
    return body if name == DELETE_OPTIONS else {**body, "required": True}


@cache
def _body_parameter_reference(name: str) -> Object:
    return {"$ref": f"#/parameters/{_shared_parameter_name(_body_parameter(name))}"}


@lru_cache(maxsize=64)
def _query_parameters_v2(names: tuple[str, ...]) -> list[Object]:
    return [_parameter_or_reference(name, "query", "") for name in sorted(names)]


@lru_cache(maxsize=64)
def _query_parameters_v3(names: tuple[str, ...]) -> list[Object]:
    return [_to_v3_parameter(_build_parameter(name, "query", "")) for name in sorted(names)]


def _parameter_or_reference(name: str, where: str, named: str) -> Object:
    """Return the OpenAPI v2 `$ref` to a shared parameter, or the parameter's definition if it must be inline."""
    if name in _INLINE_PARAMETERS or (where, name) == ("path", "name"):
        return _build_parameter(name, where, named)
    return _parameter_reference(name, where)


@cache
def _parameter_reference(name: str, where: str) -> Object:
    return {"$ref": f"#/parameters/{_shared_parameter_name(_build_parameter(name, where, ''))}"}


@cache
def shared_parameters() -> Object:
    """Return the parameters that a v2 document refers to."""
    made = [
        _build_parameter(name, "query", "")
        for name in _PARAMETER_DESCRIPTIONS
        if name not in (*_INLINE_PARAMETERS, "namespace", "logpath")
    ]
    made += [_build_parameter(name, "path", "") for name in ("namespace", "path", "logpath")]
    made += [_body_parameter(name) for name in _SHARED_BODIES]
    return {_shared_parameter_name(parameter): parameter for parameter in made}


def _shared_parameter_name(parameter: Object) -> str:
    digest = hashlib.sha256(orjson.dumps(parameter)).digest()
    return f"{parameter['name']}-{base64.urlsafe_b64encode(digest[:6]).decode()}"


def _build_parameter(name: str, where: str, named: str) -> Object:
    """Return an OpenAPI v2 parameter. `named` is the object kind to mention in the description of `{name}`."""
    kind = "integer" if name in _INTEGER_PARAMETERS else "boolean" if name in _BOOLEAN_PARAMETERS else "string"
    help_ = f"name of the {named}" if (where, name) == ("path", "name") else _PARAMETER_DESCRIPTIONS[name]
    required = {"required": True} if where == "path" else {}
    return {"description": help_, "in": where, "name": name, **required, "type": kind, "uniqueItems": True}


def _to_v3_parameter(parameter: Object) -> Object:
    schema = {key: parameter[key] for key in ("type", "uniqueItems")}
    return {key: value for key, value in parameter.items() if key not in schema} | {"schema": schema}


@lru_cache(maxsize=4096)
def _schema_reference(name: str, prefix: str) -> Object:
    if not name:
        return {"type": "object"}
    return {"type": "string"} if name == STRING_RESPONSE else {"$ref": prefix + name}
