"""The writes that a batch can contain. Each returns what the ordinary verb would write, or None to decline.

The replicas of a workload differ only in their identity and in a few generated values: the name of the token volume,
the IP address and the container IDs. Defaulting, validation and field tracking treat all well-formed values of these
alike. They therefore run for the first replica in a batch, and the others get its result with their own values.
Preconditions and admission depend on the cluster and on the user, and run for each Pod. The caller has checked that no
policy or webhook matches. A rule that depends on one of the generated values therefore belongs in admission.
"""

import re
from typing import Any

import orjson

from kubus.actors.apiserver.admission.attributes import UPDATE, AdmissionAttributes
from kubus.actors.apiserver.admission.chain import admit_create, run_plugins, run_validating_admission
from kubus.actors.apiserver.admission.plugins import namespace_lifecycle, service_account
from kubus.actors.apiserver.admission.table import NO_STEPS, steps_for
from kubus.actors.apiserver.request.call import JSON, ApiCall
from kubus.actors.apiserver.request.offload import offload_if_large_or_slow
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.apply import managers
from kubus.actors.apiserver.resources.patch.patch import MERGE_PATCH, apply_status_patch
from kubus.actors.apiserver.resources.prepare import new_uid
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.validation.metadata import remove_duplicate_owner_references
from kubus.actors.apiserver.serializer.decode import STRICT
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.store import Write
from kubus.actors.apiserver.verbs import create, delete
from kubus.actors.apiserver.verbs.subresources import bind
from kubus.actors.apiserver.verbs.update import ObjectUpdate, check_name
from kubus.actors.apiserver.verbs.write_requests import read_object
from kubus.api.meta import Object

MAX_PLACEHOLDERS = 32  # the control characters, which encoded JSON cannot contain

_OCTET = r"(?:25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])"
_IPV4 = re.compile(rf"(?:{_OCTET}\.){{3}}{_OCTET}")
_CONTAINER_ID = re.compile(r"[a-z]+://[0-9a-f]{64}")
_GENERATED_NAME = re.compile(r"(.+-)[a-z0-9]{5}")
_NO_IDENTITY = {"name": "", "uid": "", "resourceVersion": ""}
_MALFORMED = (AttributeError, LookupError, TypeError, ValueError)  # from reading a body that has not been checked


class PodWrites:
    """The Pod writes of one batch. They have no warnings, because the components that send batches ignore those."""

    def __init__(self, server: Server, pods: Resource) -> None:
        self._server, self._pods = server, pods
        self._prepared: dict[bytes, bytes] = {}  # request -> Pod before admission
        self._validated: dict[tuple[bytes, bytes], bytes] = {}  # request and admitted Pod -> Pod to store
        self._patched: dict[bytes, bytes] = {}  # Pod and patch -> status and managedFields

    async def bind(self, call: ApiCall, info: RequestInfo, entry: Entry) -> Object | None:
        binding, attrs = await bind.read_binding(self._server, call, info, self._pods)
        await run_plugins(attrs, binding, None)
        # Splitting off the unread parts of a typical Pod takes longer than decoding and encoding them.
        return bind.bind_pod(entry.decode(), binding, self._server.clock)

    async def create(self, call: ApiCall, info: RequestInfo) -> Object | None:
        server, (name, request) = self._server, _split_off_name(call)
        if not name or info.name or not namespace_lifecycle.is_active(server, info.namespace):
            return None
        attrs = AdmissionAttributes(server, call.identity, self._pods, info.namespace, name, call=call)
        if request not in self._prepared:
            self._prepared[request] = orjson.dumps(await self._prepare(call, info, attrs))
        pod, identity = orjson.loads(self._prepared[request]), {"name": name, "uid": new_uid()}
        pod["metadata"] |= identity
        if not service_account.is_account_cached(attrs, pod):
            return None
        await admit_create(server.hooks, attrs, pod, is_mutated=False)
        generated = _token_volume_name(pod)
        key = request, _to_template(pod | {"metadata": pod["metadata"] | _NO_IDENTITY}, generated)
        if key in self._validated:
            pod = _from_template(self._validated[key], generated)
            pod["metadata"] |= identity
        else:
            await offload_if_large_or_slow(len(call.body), create.set_derived_fields_and_validate, self._pods, pod)
            self._validated[key] = _to_template(pod, generated)
        await run_validating_admission(server.hooks, attrs, pod, None)
        return pod

    async def _prepare(self, call: ApiCall, info: RequestInfo, attrs: AdmissionAttributes) -> Object:
        pod, _ = await read_object(call, info, self._pods)
        create.check_namespace(self._pods, info, pod["metadata"])
        create.reject_resource_version(create.resource_version_of(pod["metadata"]))
        remove_duplicate_owner_references(pod["metadata"])
        create.prepare_new_object(self._server, attrs, call, info, pod, is_tracked=False)
        return pod

    async def delete(self, call: ApiCall, info: RequestInfo, entry: Entry) -> Write | None:
        """Decline a delete that needs two writes or none, or whose response would not be the Pod with status 200."""
        server, options, pod = self._server, delete.read_delete_options(call, info), entry.decode()
        if options.dry_run or options.ignores_read_errors or options.deletes_dependents:
            return None
        attrs = delete.delete_admission_attributes(
            server, call, self._pods, info.namespace, info.name, options, info.verb
        )
        before = dict(pod["metadata"])
        write = await delete.plan_deletion(server, attrs, options, pod, entry, call)
        return None if write.may_remove or (write.obj is not None and pod["metadata"] == before) else write

    async def patch_status(self, call: ApiCall, info: RequestInfo, entry: Entry) -> Object | None:
        server, pods, old = self._server, self._pods, entry.decode()
        key, generated = _status_patch_template(call, old)
        attrs = AdmissionAttributes(
            server, call.identity, pods, info.namespace, info.name, "status", UPDATE, verb=info.verb
        )
        if key in self._patched:
            status, managed_fields = _from_template(self._patched[key], generated)
            pod = old | {"metadata": old["metadata"] | {"managedFields": managed_fields}, "status": status}
            await run_plugins(attrs, pod, old)
            return pod

        def build_object(current: Object) -> Object:
            patched, _ = apply_status_patch(pods, current, call.body, call.content_type, STRICT)
            check_name(pods, info, patched)
            return patched

        write = await ObjectUpdate(server, call, info, pods).build_write(build_object, old, entry)
        if write.obj is None or write.obj is old:
            return None
        # A mutating plugin may treat each replica differently, and its result must be validated.
        if key and not steps_for(attrs).mutating and (managed_fields := write.obj["metadata"].get("managedFields")):
            self._patched[key] = _to_template((write.obj["status"], managed_fields), generated)
        return write.obj


async def renew_lease(
    attrs: AdmissionAttributes, entry: Entry, renew_time: str, writer: managers.FieldManager
) -> Object | None:
    """Return the Lease with another `renewTime`, if `writer` is its only field manager. Raises ApiError if denied."""
    steps = steps_for(attrs)
    if steps.mutating:  # only the ordinary verb validates the result
        return None
    lease = entry.decode()
    try:
        (owner,) = lease["metadata"]["managedFields"]
        is_renewal = renew_time != lease["spec"]["renewTime"] and "f:renewTime" in owner["fieldsV1"]["f:spec"]
    except LookupError, ValueError:
        return None
    if not is_renewal or managers.entry_identity(owner) != writer.identity(managers.UPDATE):
        return None
    lease["spec"]["renewTime"], owner["time"] = renew_time, writer.now
    if steps != NO_STEPS:
        await run_plugins(attrs, lease, entry.decode())
    return lease


def _split_off_name(call: ApiCall) -> tuple[str, bytes]:
    """Return the name of a new Pod, or "", and the request without the name's random suffix."""
    try:
        pod = orjson.loads(call.body)
        name = pod["metadata"].pop("name")
        match = _GENERATED_NAME.fullmatch(name)
        request = orjson.dumps((match and match[1], pod))
    except _MALFORMED:
        return "", b""
    is_replica = match and b'"ephemeral"' not in request  # such a volume's validation reads the whole name
    return name if call.content_type == JSON else "", request if is_replica else call.body


def _status_patch_template(call: ApiCall, pod: Object) -> tuple[bytes, list[bytes]]:
    """Return what a Pod and its patch have in common with other replicas, and their generated values.

    The template is empty unless the patch has only a status and preconditions that hold.
    """
    try:
        patch = orjson.loads(call.body)
        status, preconditions = patch.pop("status"), patch.pop("metadata", {})
        if patch or call.content_type != MERGE_PATCH:
            return b"", []
        if any(field not in _NO_IDENTITY or pod["metadata"][field] != value for field, value in preconditions.items()):
            return b"", []
        generated, patched = _token_volume_name(pod), pod["status"] | status
        if _IPV4.fullmatch(address := patched.get("podIP", "")) and patched["podIPs"] == [{"ip": address}]:
            generated += _quoted_forms(address)
        for container in status.get("containerStatuses", ()):
            if _CONTAINER_ID.fullmatch(container.get("containerID", "")):
                generated.append(orjson.dumps(container["containerID"]))
        del generated[MAX_PLACEHOLDERS:]
        spec = pod["spec"] | {"nodeName": bool(pod["spec"].get("nodeName"))}
        return _to_template((pod["metadata"] | _NO_IDENTITY, spec, pod["status"], status), generated), generated
    except _MALFORMED:
        return b"", []


def _token_volume_name(pod: Object) -> list[bytes]:
    volumes = pod.get("spec", {}).get("volumes")
    match = _GENERATED_NAME.fullmatch(volumes[-1].get("name", "")) if volumes else None
    return [match[0].encode()] if match and match[1] == service_account.VOLUME_PREFIX else []


def _quoted_forms(text: str) -> list[bytes]:
    """Return a string as it appears in JSON, and in a key of managedFields."""
    return [f'"{text}"'.encode(), f'"{text}\\"'.encode()]


def _to_template(value: Any, generated: list[bytes]) -> bytes:
    """Encode a value with a placeholder for every occurrence of a generated value, so that references still count."""
    template = orjson.dumps(value)
    for number, text in enumerate(generated):
        template = template.replace(text, b"%c" % number)
    return template


def _from_template(template: bytes, generated: list[bytes]) -> Any:
    for number, text in enumerate(generated):
        template = template.replace(b"%c" % number, text)
    return orjson.loads(template)
