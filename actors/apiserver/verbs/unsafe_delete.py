"""Deletes an object that cannot be decrypted or decoded, for example because its key is lost (KEP-3926).

Finalizers, preconditions and admission need the object, so they are skipped. The request therefore needs its own verb,
and fails if the object is readable.
"""

from dataclasses import replace

from kubus.actors.apiserver.authorization.authorizer import authorization_attributes
from kubus.actors.apiserver.request.call import ApiCall, ApiResponse
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.verbs.write_requests import success_response
from kubus.actors.state.messages import Compare, DeleteRange, KeyValue, Range, Txn
from kubus.api import errors

VERB = "unsafe-delete-ignore-read-errors"
AUDIT_ANNOTATION = "apiserver.k8s.io/unsafe-delete-ignore-read-error"


async def delete_unreadable_object(
    server: Server, call: ApiCall, info: RequestInfo, resource: Resource, *, dry_run: bool
) -> ApiResponse:
    call.annotations[AUDIT_ANNOTATION] = ""
    await server.authorizer.check(call.identity, replace(authorization_attributes(info), verb=VERB))
    key = resource.key(info.namespace, info.name)
    stored = (await server.state.range(Range(key))).result.kvs
    if not stored:
        raise errors.not_found(resource.group_resource, info.name)
    if _is_readable(stored[0]):
        reason = "the object is readable; delete it without ignoreStoreReadErrorWithClusterBreakingPotential"
        raise errors.conflict(resource.group_resource, info.name, reason)
    if not dry_run:
        txn = Txn([Compare(key, "mod", "=", stored[0].mod_revision)], [DeleteRange(key)])
        reply = await server.store.commit(resource, txn, call)
        if not reply.result.succeeded:
            raise errors.conflict(resource.group_resource, info.name)
    return success_response(details={"name": info.name, "kind": resource.kind})


def _is_readable(stored: KeyValue) -> bool:
    try:
        Entry.from_stored(stored.key, stored.value, stored.mod_revision)
    except errors.ApiError:
        return False
    return True
