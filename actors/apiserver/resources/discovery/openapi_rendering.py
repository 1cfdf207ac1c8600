"""Render path items as OpenAPI v2 or v3.

A parameter that all operations of a path share is listed once for the path. In v2, common parameters are defined once
and referenced. `dryRun` and `fieldValidation` stay inline because older kubectl versions look for them in the
operations.
"""

import base64
import hashlib
import re
from functools import cache, lru_cache
from typing import Any

import orjson

from kubus.actors.apiserver.resources.discovery.openapi_operations import DELETE_OPTIONS, PATCH, STRING, Operation
from kubus.actors.apiserver.resources.discovery.openapi_paths import PathItem

Object = dict[str, Any]

DEFINITIONS, SCHEMAS = "#/definitions/", "#/components/schemas/"  # $ref prefixes in v2 and v3
_STATUSES = {"200": "OK", "201": "Created", "202": "Accepted"}
_UNAUTHORIZED = {"description": "Unauthorized"}
_HELP = {
    "allowWatchBookmarks": "Request watch events of type BOOKMARK.",
    "command": "The command to run, with one parameter for each argument. It is not run in a shell.",
    "container": "The container name. Optional if the Pod has only one container.",
    "continue": "The continuation token of a list that the server cut at its limit.",
    "dryRun": "When present, indicates that modifications should not be persisted. Valid values are: All",
    "fieldManager": "The name of the actor or entity that is making these changes.",
    "fieldSelector": "A selector to restrict the list of returned objects by their fields.",
    "fieldValidation": "What to do with unknown or duplicate fields. Valid values are: Ignore, Warn, Strict",
    "follow": "Keep streaming new log lines.",
    "force": "Take ownership of conflicting fields from other managers. Valid only for apply requests.",
    "gracePeriodSeconds": "The duration in seconds before the object should be deleted.",
    "ignoreStoreReadErrorWithClusterBreakingPotential": "Delete an object although it cannot be read. Dangerous.",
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
    "stderr": "Redirect the standard error stream.",
    "stdin": "Redirect the standard input stream.",
    "stdout": "Redirect the standard output stream.",
    "stream": "Which stream of the container to return: All, Stdout or Stderr.",
    "tailLines": "The number of lines to return from the end of the log.",
    "timeoutSeconds": "Timeout for the list or watch call, whatever its activity.",
    "timestamps": "Prefix each log line with its timestamp.",
    "tty": "Allocate a terminal for the call.",
    "watch": "Watch for changes and return them as a stream of notifications.",
}
_INTEGERS = frozenset(
    {"gracePeriodSeconds", "limit", "limitBytes", "ports", "sinceSeconds", "tailLines", "timeoutSeconds"}
)
_BOOLEANS = frozenset(
    {
        "allowWatchBookmarks", "follow", "force", "ignoreStoreReadErrorWithClusterBreakingPotential",
        "insecureSkipTLSVerifyBackend", "orphanDependents", "previous", "sendInitialEvents", "stderr", "stdin",
        "stdout", "timestamps", "tty", "watch",
    }
)  # fmt: skip
_UNSHARED = ("dryRun", "fieldValidation")
_IN_PATH = re.compile(r"\{(\w+)\}")


def version_three(item: PathItem) -> Object:
    """Return a path item of a v3 document."""
    common = _common(item)
    made: Object = {
        operation.method: _operation_three(operation, tuple(p for p in operation.parameters if p not in common))
        for operation in item.operations
    }
    if parameters := [_parameter(name, where, item.named) for name, where in _path_level_parameters(item, common)]:
        made["parameters"] = [_with_schema(parameter) for parameter in parameters]
    return made


def version_two(item: PathItem) -> Object:
    """Return a path item of a v2 document, which refers to `shared_parameters`."""
    common = _common(item)
    made: Object = {
        operation.method: _operation_two(operation, tuple(p for p in operation.parameters if p not in common))
        for operation in item.operations
    }
    if parameters := [_shared(name, where, item.named) for name, where in _path_level_parameters(item, common)]:
        made["parameters"] = parameters
    return made


def _common(item: PathItem) -> frozenset[str]:
    """Return the query parameters that all operations of a path share."""
    first, *others = item.operations
    return frozenset(first.parameters).intersection(*(other.parameters for other in others))


def _path_level_parameters(item: PathItem, common: frozenset[str]) -> list[tuple[str, str]]:
    """Return (name, location) for each path-level parameter, sorted by name."""
    found = [(name, "query") for name in common]
    found += [(name, "path") for name in _IN_PATH.findall(item.path)]
    if item.named and item.operations[0].action != "connect":
        found.append(("pretty", "query"))
    return sorted(found)


def _operation_two(operation: Operation, names: tuple[str, ...]) -> Object:
    made = _head(operation)
    if parameters := [*_body_two(operation), *_query_parameters_v2(names)]:
        made["parameters"] = parameters
    answers = {
        status: {"description": _STATUSES[status], "schema": _schema(answer, DEFINITIONS)}
        for status, answer in operation.answers.items()
    }
    made["responses"] = {**answers, "401": _UNAUTHORIZED}
    if operation.consumes:
        made["consumes"] = operation.consumes
    if operation.produces:
        made["produces"] = operation.produces
    made["schemes"] = ("https",)
    return made


def _operation_three(operation: Operation, names: tuple[str, ...]) -> Object:
    made = _head(operation)
    if names:
        made["parameters"] = [_with_schema(_parameter(name, "query", "")) for name in sorted(names)]
    if operation.body:
        content = {media: {"schema": _schema(operation.body, SCHEMAS)} for media in operation.consumes}
        made["requestBody"] = {"content": content, **({"required": True} if operation.needs_body else {})}
    answers = {
        status: {
            "description": _STATUSES[status],
            "content": {media: {"schema": _schema(answer, SCHEMAS)} for media in operation.produces},
        }
        for status, answer in operation.answers.items()
    }
    made["responses"] = {**answers, "401": _UNAUTHORIZED}
    return made


def _head(operation: Operation) -> Object:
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


def _body_two(operation: Operation) -> list[Object]:
    if operation.body in _SHARED_BODIES:
        return [_reference_to_body(operation.body)]
    return [_body(operation.body)] if operation.body else []


_SHARED_BODIES = (DELETE_OPTIONS, PATCH)


def _body(name: str) -> Object:
    body = {"in": "body", "name": "body", "schema": _schema(name, DEFINITIONS)}
    return body if name == DELETE_OPTIONS else {**body, "required": True}


@cache
def _reference_to_body(name: str) -> Object:
    return {"$ref": f"#/parameters/{_shared_name(_body(name))}"}


@lru_cache(maxsize=64)
def _query_parameters_v2(names: tuple[str, ...]) -> list[Object]:
    return [_shared(name, "query", "") for name in sorted(names)]


def _shared(name: str, where: str, named: str) -> Object:
    """Return a reference to a shared parameter, or the parameter itself if it must be inline."""
    if name in _UNSHARED or (where, name) == ("path", "name"):
        return _parameter(name, where, named)
    return _reference(name, where)


@cache
def _reference(name: str, where: str) -> Object:
    return {"$ref": f"#/parameters/{_shared_name(_parameter(name, where, ''))}"}


@cache
def shared_parameters() -> Object:
    """Return the parameters that a v2 document refers to."""
    made = [_parameter(name, "query", "") for name in _HELP if name not in (*_UNSHARED, "namespace", "logpath")]
    made += [_parameter(name, "path", "") for name in ("namespace", "path", "logpath")]
    made += [_body(name) for name in _SHARED_BODIES]
    return {_shared_name(parameter): parameter for parameter in made}


def _shared_name(parameter: Object) -> str:
    digest = hashlib.sha256(orjson.dumps(parameter)).digest()
    return f"{parameter['name']}-{base64.urlsafe_b64encode(digest[:6]).decode()}"


def _parameter(name: str, where: str, named: str) -> Object:
    """Return a parameter in v2 form. `named` is the kind that `{name}` refers to."""
    kind = "integer" if name in _INTEGERS else "boolean" if name in _BOOLEANS else "string"
    help_ = f"name of the {named}" if (where, name) == ("path", "name") else _HELP[name]
    required = {"required": True} if where == "path" else {}
    return {"description": help_, "in": where, "name": name, **required, "type": kind, "uniqueItems": True}


def _with_schema(parameter: Object) -> Object:
    """Convert a parameter from v2 to v3 form."""
    schema = {key: parameter[key] for key in ("type", "uniqueItems")}
    return {key: value for key, value in parameter.items() if key not in schema} | {"schema": schema}


@lru_cache(maxsize=4096)
def _schema(name: str, prefix: str) -> Object:
    if not name:
        return {"type": "object"}
    return {"type": "string"} if name == STRING else {"$ref": prefix + name}
