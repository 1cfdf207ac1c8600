"""The handler for pods/binding and bindings, which assigns a Pod to a node exactly once."""

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.admission.chain import admit_subresource_body
from kubus.actors.apiserver.request.call import ApiCall, ApiResponse
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.schema import fill_zero_values
from kubus.actors.apiserver.resources.validation import field
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.store import Write
from kubus.actors.apiserver.verbs.create import check_namespace
from kubus.actors.apiserver.verbs.write_requests import (
    admission_options,
    is_dry_run,
    read_body_as_kind,
    success_response,
)
from kubus.api import errors, features, names
from kubus.api.errors import Cause
from kubus.api.meta import Object, now_rfc3339, set_condition
from kubus.runtime.clock import Clock


async def handle_binding(server: Server, call: ApiCall, info: RequestInfo, pods: Resource) -> ApiResponse:
    """Bind the Pod that the URL path or the Binding names. `pods` is the Pod resource."""
    binding, attrs = await read_binding(server, call, info, pods)
    await admit_subresource_body(server.hooks, attrs, binding)

    async def build_write(pod: Object, entry: Entry) -> Write:
        return Write(bind_pod(pod, binding, server.clock))

    await server.store.update(pods, info.namespace, attrs.name, build_write, dry_run=attrs.dry_run, call=call)
    return success_response(code=201, warnings=attrs.warnings)


async def read_binding(
    server: Server, call: ApiCall, info: RequestInfo, pods: Resource
) -> tuple[Object, AdmissionAttributes]:
    """Decode and validate a Binding. Raises ApiError."""
    binding, _ = await read_body_as_kind(call, info, "", "v1", "Binding")
    metadata = binding.setdefault("metadata", {})
    check_namespace(pods, info, metadata)
    name = info.name or metadata.get("name", "")
    _validate_binding(binding, name, metadata)
    attrs = AdmissionAttributes(
        server, call.identity, pods, info.namespace, name, "binding", dry_run=is_dry_run(info),
        options=admission_options("CreateOptions", info), annotations=call.annotations, call=call,
    )  # fmt: skip
    return binding, attrs


def bind_pod(pod: Object, binding: Object, clock: Clock) -> Object:
    """Apply a Binding to a stored Pod in place, and return the Pod."""
    _assign_node(pod, binding, now_rfc3339(clock))
    fill_zero_values({**pod, "metadata": {}, "spec": {}})  # in place; the other parts already have their zero values
    return pod


def _validate_binding(binding: Object, name: str, metadata: Object) -> None:
    target = binding.get("target") or {}
    causes = []
    if metadata.get("name", "") != name:
        raise errors.bad_request("name in URL does not match name in Binding object")
    if target.get("kind") not in (None, "", "Node"):
        causes.append(field.not_supported("target.kind", target["kind"], ("Node", "<empty>"), keep_order=True))
    if not target.get("name"):
        causes.append(Cause("FieldValueRequired", "Required value", "target.name"))
    elif features.enabled("BindingNodeNameValidation"):
        causes += field.to_causes("target.name", target["name"], names.dns_subdomain(target["name"]))
    if causes:
        details = errors.invalid("Binding", name, causes).details
        raise errors.ApiError(422, "Invalid", errors.format_causes(causes), details)


def _assign_node(pod: Object, binding: Object, now: str) -> None:
    """Set the Pod's node. Raises ApiError (Conflict) if it is bound, terminating, gated or fails a precondition."""
    metadata, spec, wanted = pod["metadata"], pod["spec"], binding["metadata"]
    name = metadata["name"]
    if wanted.get("uid") and wanted["uid"] != metadata.get("uid"):
        reason = f"Precondition failed: UID in precondition: {wanted['uid']}, UID in object meta: {metadata.get('uid')}"
        raise errors.conflict("pods", name, reason)
    if wanted.get("resourceVersion") and wanted["resourceVersion"] != metadata["resourceVersion"]:
        raise errors.conflict("pods", name)
    if metadata.get("deletionTimestamp"):
        raise errors.conflict("pods/binding", name, f"pod {name} is being deleted, cannot be assigned to a host")
    if spec.get("nodeName"):
        raise errors.conflict("pods/binding", name, f'pod {name} is already assigned to node "{spec["nodeName"]}"')
    if spec.get("schedulingGates"):
        raise errors.conflict("pods/binding", name, f"pod {name} has non-empty .spec.schedulingGates")
    spec["nodeName"] = binding["target"]["name"]
    for part in ("annotations", "labels"):
        if wanted.get(part) and (part != "labels" or features.enabled("PodTopologyLabelsAdmission")):
            metadata[part] = {**(metadata.get(part) or {}), **wanted[part]}
    status = pod.setdefault("status", {})
    if features.enabled("ClearingNominatedNodeNameAfterBinding"):
        status.pop("nominatedNodeName", None)
    status["conditions"] = set_condition(status.get("conditions"), "PodScheduled", "True", "", "", now)
    for condition in status["conditions"]:
        if condition["type"] == "PodScheduled":  # nothing of an earlier PodScheduled=False remains
            condition.pop("observedGeneration", None)
