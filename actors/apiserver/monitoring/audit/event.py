"""Builds audit.k8s.io/v1 Events from requests and responses. Objects keep their original JSON where possible."""

from typing import Any

import orjson

from kubus.actors.apiserver.monitoring.audit.policy import NAME_OF_LEVEL, Level, Rule
from kubus.actors.apiserver.request.call import ApiCall
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.serializer.body import MalformedBodyError, parse_json, parse_yaml
from kubus.api.meta import rfc3339_micro

MAX_OBJECT_BYTES = 1 << 20  # a larger request or response object is omitted, and the event is marked as truncated
TRUNCATED_ANNOTATION = "audit.k8s.io/truncated"
PATCH_ANNOTATION_PREFIX = "patch.webhook.admission.k8s.io"  # prefix of annotations that contain body data


def new_event(audit_id: str, rule: Rule, call: ApiCall, info: RequestInfo, received_s: float) -> dict[str, Any]:
    """Return the fields that all audit events of a request share."""
    who = call.impersonator or call.identity
    event: dict[str, Any] = {
        "kind": "Event",
        "apiVersion": "audit.k8s.io/v1",
        "level": NAME_OF_LEVEL[rule.level],
        "auditID": audit_id,
        "stage": "",
        "requestURI": f"{call.raw_path}?{call.query}" if call.query else call.raw_path,
        "verb": info.verb,
        "user": who.user_info(),
    }
    if call.impersonator is not None:
        event["impersonatedUser"] = call.identity.user_info()
    if call.impersonation_constraint:
        event["authenticationMetadata"] = {"impersonationConstraint": call.impersonation_constraint}
    if call.source:
        event["sourceIPs"] = [call.source]
    if call.user_agent:
        event["userAgent"] = call.user_agent
    if info.is_resource:
        event["objectRef"] = _object_reference(info)
    event["requestReceivedTimestamp"] = rfc3339_micro(received_s)
    return event


def _object_reference(info: RequestInfo) -> dict[str, str]:
    reference = {
        "resource": info.resource,
        "namespace": info.namespace,
        "name": info.name,
        "apiGroup": info.group,
        "apiVersion": info.version,
        "subresource": info.subresource,
    }
    return {key: value for key, value in reference.items() if value}


def add_request_and_response(event: dict[str, Any], rule: Rule, call: ApiCall, body: bytes, is_json: bool) -> None:
    """Add the request and response objects to an audit event if the audit level includes them."""
    if rule.level >= Level.REQUEST and call.body:
        _add_body_to_event(event, "requestObject", call.body, "yaml" in call.content_type, rule)
    if rule.level >= Level.REQUEST_RESPONSE and body and is_json:
        _add_body_to_event(event, "responseObject", body, False, rule)


def add_status(event: dict[str, Any], code: int, body: bytes) -> None:
    """Add the HTTP response status to an audit event. For an error, add the Status object without its `details`."""
    status: dict[str, Any] = {"metadata": {}, "code": code}
    if code >= 400:
        try:
            source = orjson.loads(body)
        except orjson.JSONDecodeError:
            source = {}
        if isinstance(source, dict) and source.get("kind") == "Status":
            status |= {key: source[key] for key in ("status", "message", "reason") if source.get(key)}
    event["responseStatus"] = status


def add_authorization_decision(event: dict[str, Any], allowed: bool, reason: str) -> None:
    annotations = event.setdefault("annotations", {})
    annotations["authorization.k8s.io/decision"] = "allow" if allowed else "forbid"
    annotations["authorization.k8s.io/reason"] = reason


def add_annotations(event: dict[str, Any], rule: Rule, source: dict[str, str]) -> None:
    """Add the audit annotations from admission, without overwriting existing keys."""
    annotations = event.setdefault("annotations", {})
    for key, text in source.items():
        if rule.level >= Level.REQUEST or not key.startswith(PATCH_ANNOTATION_PREFIX):
            annotations.setdefault(key, text)


def created_object_name(body: bytes) -> str:
    """Return the name of a newly created object, read from the response body because the URL does not contain it."""
    try:
        return str(orjson.loads(body)["metadata"]["name"])
    except orjson.JSONDecodeError, KeyError, TypeError:
        return ""


def encode_event(event: dict[str, Any]) -> bytes:
    """Encode an event as one line of JSON."""
    return orjson.dumps(event, option=orjson.OPT_APPEND_NEWLINE)


def _add_body_to_event(event: dict[str, Any], key: str, body: bytes, is_yaml: bool, rule: Rule) -> None:
    if len(body) > MAX_OBJECT_BYTES:
        event.setdefault("annotations", {})[TRUNCATED_ANNOTATION] = "true"
        return
    body = body.strip()
    try:
        obj, _ = parse_yaml(body) if is_yaml else parse_json(body, want_duplicates=False)
    except MalformedBodyError:
        return  # the request was rejected as malformed
    if not isinstance(obj, dict | list):
        return
    if rule.omits_managed_fields:
        _omit_managed_fields(obj)
        event[key] = obj
    else:
        in_one_line = not is_yaml and b"\n" not in body and b"\r" not in body
        event[key] = orjson.Fragment(body) if in_one_line else obj


def _omit_managed_fields(obj: Any) -> None:
    for one in obj.get("items") or (obj,) if isinstance(obj, dict) else ():
        if isinstance(one, dict) and isinstance(one.get("metadata"), dict):
            one["metadata"].pop("managedFields", None)
