"""Executes the actions of a reconcile in order, checking leadership before each write.

Conflict, AlreadyExists and NotFound mean that the cache was stale, so the key waits for the cache to catch up. Bus
errors are transient and are retried. Other rejections (Invalid, Forbidden, quota exceeded) produce an Event and a
`Failure` that the next reconcile can report in a status.

A write may have succeeded even if its response was lost. The executor therefore generates object names itself and can
look for them in the cache. The key waits until the object appears or a short timeout expires.
"""

import asyncio
import random
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any, Protocol

from kubus.actors.controller_manager.control_loop.actions import (
    ERROR_PLACEHOLDER,
    NAME_PLACEHOLDER,
    Action,
    Batch,
    ConfirmAbsent,
    ConfirmExists,
    Create,
    Delete,
    DeleteCollection,
    EmitEvent,
    Failure,
    Patch,
    RequeueAfter,
    Update,
    Wait,
    Write,
    earliest_requeue,
)
from kubus.actors.controller_manager.control_loop.expectations import (
    EXPECTATION_TIMEOUT_S,
    UNKNOWN_OUTCOME_TIMEOUT_S,
    Expectations,
)
from kubus.api.client.api_client import ApiClient, ignore_response
from kubus.api.errors import OVERLOAD_CODES, ApiError
from kubus.api.merge_patch import merge_patch
from kubus.api.meta import is_terminating, key_of
from kubus.bus import BusError
from kubus.runtime import failpoint
from kubus.runtime.clock import Clock
from kubus.runtime.cluster_time import Pace
from kubus.runtime.objects import Object, ReadOnlyObject

NAME_LIMIT_CHARS = 63  # so that a generated name is a valid label value and hostname
SUFFIX_CHARS = 5
_SUFFIX_ALPHABET = "bcdfghjklmnpqrstvwxz2456789"  # same as the API server: no vowels or look-alike characters

# Maximum in-flight writes per batch. More would only queue in the API server.
CONCURRENT_WRITES = 32

_STALE_CACHE_REASONS = frozenset({"Conflict", "AlreadyExists", "NotFound"})


class Recorder(Protocol):
    """The interface through which a controller's actions record Events."""

    def event(self, obj: ReadOnlyObject, kind: str, reason: str, message: str) -> None: ...


@dataclass(slots=True)
class ExecutionOutcome:
    """The result of a controller's actions: whether to retry with backoff, and the API server's rejection, if any."""

    retry: bool = False
    failure: Failure | None = None
    requeue_after_s: float | None = None
    requeue_pace: Pace = Pace.DEADLINE
    unreported_error: str = ""  # why a write that has no failure Event was rejected

    def merge_action_outcome(self, failed: ExecutionOutcome | None) -> bool:
        """Merge the outcome of one action into this one and return whether the action succeeded."""
        if failed is None:
            return True
        self.retry = self.retry or failed.retry
        self.failure = self.failure or failed.failure
        self.unreported_error = self.unreported_error or failed.unreported_error
        return False


@dataclass(frozen=True, slots=True)
class ActionExecutor:
    """The action executor of one controller.

    fence   Raises NotLeader if this process is no longer allowed to write.
    cached  Returns the cached object for a resource and key, or None if it is missing or not watched.
    """

    api: ApiClient
    recorder: Recorder
    fence: Callable[[], None]
    clock: Clock
    log: Any
    expectations: Expectations
    watched: Collection[str]
    cached: Callable[[str, str], ReadOnlyObject | None]
    rng: random.Random
    unpatchable: Collection[str] = ()  # resources that the controller's role may update, but not patch

    async def run(self, key: str, actions: Sequence[Action]) -> ExecutionOutcome:
        """Run the actions in order until one fails. Raises NotLeader if leadership was lost."""
        outcome = ExecutionOutcome()
        for action in actions:
            if isinstance(action, RequeueAfter | Wait):
                continue
            succeeded = outcome.merge_action_outcome(await self._run_action(key, action))
            if not succeeded and not (isinstance(action, Batch) and action.tolerant):
                break
        # The timer is set even if an action failed.
        if (requeue := earliest_requeue(actions)) is not None:
            outcome.requeue_after_s, outcome.requeue_pace = requeue.delay_s, requeue.pace
        return outcome

    async def _run_action(self, key: str, action: Action) -> ExecutionOutcome | None:
        """Execute one action. Return None if it succeeded, and otherwise the outcome that describes the failure."""
        match action:
            case EmitEvent():
                self._emit_event(action)
                return None
            case Batch():
                return await self._run_batch(key, action)
            case ConfirmExists() | ConfirmAbsent():
                return await self._confirm_object_existence(key, action)
            case DeleteCollection():
                return await self._delete_collection(key, action)
            case Create() | Update() | Patch() | Delete():
                return await self._execute_write(key, action)
        raise AssertionError(f"no such action: {action!r}")

    async def _run_batch(self, key: str, batch: Batch) -> ExecutionOutcome | None:
        outcome, failed = ExecutionOutcome(), False
        waiting = iter(batch.writes)
        size = 1 if batch.slow_start else CONCURRENT_WRITES
        while group := list(islice(waiting, size)):
            results = await asyncio.gather(*(self._execute_write(key, write) for write in group))
            if not all([outcome.merge_action_outcome(result) for result in results]):
                failed = True
                if batch.slow_start:
                    break
            size = min(size * 2, CONCURRENT_WRITES)
        return outcome if failed else None

    async def _execute_write(self, key: str, write: Write) -> ExecutionOutcome | None:
        self.fence()
        if isinstance(write, Create):
            write = Create(
                write.resource, self._with_generated_name(write.obj), write.done, write.failed, write.expected
            )
        name = _key_of_write(write)
        self._expect_before_write(key, write, name)
        try:
            response = await self._send_write_request(write)
        except ApiError as error:
            self.expectations.cancel(key, write.resource, name)
            return self._handle_rejection(key, write, name, error)
        except BusError as error:
            return self._handle_no_response(key, write, name, error)
        self._expect_after_write(key, write, name, response)
        if write.done is not None:
            self._emit_event(write.done, name=name.rpartition("/")[2])
        return None

    async def _send_write_request(self, write: Write) -> Object:
        failpoint.trigger_if_armed("controller-manager.write")
        match write:
            case Create():
                return await self.api.create(write.resource, write.obj, write.obj["metadata"].get("namespace"))
            case Update():
                return await self.api.update(write.resource, write.obj, write.subresource)
            case Patch() if write.resource in self.unpatchable:  # the patch's preconditions become those of the update
                current: Object = await self.api.get(write.resource, write.name, write.namespace)
                self.fence()
                return await self.api.update(write.resource, merge_patch(current, write.patch), write.subresource)
            case Patch():
                return await self.api.patch(
                    write.resource, write.name, write.patch, write.namespace, subresource=write.subresource
                )
        return await self.api.delete(
            write.resource,
            write.name,
            write.namespace,
            uid=write.uid or None,
            resource_version=write.resource_version or None,
            grace_period_s=write.grace_period_s,
            propagation=write.propagation,
            decode=ignore_response,
        )

    async def _delete_collection(self, key: str, action: DeleteCollection) -> ExecutionOutcome | None:
        self.fence()
        try:
            await self.api.delete_collection(
                action.resource,
                action.namespace,
                label_selector=action.label_selector,
                field_selector=action.field_selector,
            )
        except ApiError as error:
            if error.reason == "NotFound":
                return None
            self.log.info("could not delete a collection", key=key, resource=action.resource, error=error.message)
            return ExecutionOutcome(True, Failure("delete", action.resource, error.reason, error.message))
        except BusError as error:
            self.log.info("write failed and will be retried", key=key, resource=action.resource, error=str(error))
            return ExecutionOutcome(retry=True)
        return None

    async def _confirm_object_existence(
        self, key: str, action: ConfirmExists | ConfirmAbsent
    ) -> ExecutionOutcome | None:
        found: Object | None = None
        try:
            found = await self.api.get(action.resource, action.name, action.namespace)
        except ApiError as error:
            if error.reason != "NotFound":
                return ExecutionOutcome(True, Failure("confirm", action.resource, error.reason, error.message))
        except BusError:
            return ExecutionOutcome(retry=True)
        metadata = found["metadata"] if found is not None else {}
        if isinstance(action, ConfirmAbsent):
            absent = found is None or (action.uid is not None and metadata["uid"] != action.uid)
            return None if absent else ExecutionOutcome(retry=True)
        exists = found is not None and metadata["uid"] == action.uid and not is_terminating(found)
        return None if exists else ExecutionOutcome(retry=True)

    def _handle_rejection(self, key: str, write: Write, name: str, error: ApiError) -> ExecutionOutcome | None:
        if isinstance(write, Delete) and error.reason == "NotFound":
            return None
        if _namespace_is_terminating(error):
            return ExecutionOutcome()  # do not retry, because the namespace is being deleted
        if error.reason in _STALE_CACHE_REASONS:
            self.log.debug(
                "API write conflicted because the cache was stale; the key is requeued",
                key=key,
                resource=write.resource,
                name=name,
                reason=error.reason,
            )
            self._expect_cache_update_after_conflict(key, write, name, error)
            return ExecutionOutcome(retry=True)
        verb = type(write).__name__.lower()
        self.log.warning("write rejected", key=key, verb=verb, resource=write.resource, error=error.message)
        outcome = ExecutionOutcome(True, Failure(verb, write.resource, error.reason, error.message, error.details))
        if write.failed is not None:
            self._emit_event(write.failed, name=name.rpartition("/")[2], error=error.message)
        elif is_lasting(error):
            outcome.unreported_error = f"cannot {verb} {write.resource} {name}: {error.message}"
        return outcome

    def _handle_no_response(self, key: str, write: Write, name: str, error: BusError) -> ExecutionOutcome:
        """Handle an API write that got no response. After a create, wait for the object to appear; otherwise retry."""
        self.log.info(
            "API write got no response; its outcome is unknown",
            key=key,
            resource=write.resource,
            name=name,
            error=str(error),
        )
        self.expectations.cancel(key, write.resource, name)
        if isinstance(write, Create) and write.resource in self.watched and self.cached(write.resource, name) is None:
            self.expectations.expect_creation(
                key, write.resource, name, self._deadline_after(UNKNOWN_OUTCOME_TIMEOUT_S)
            )
        return ExecutionOutcome(retry=True)

    def _expect_before_write(self, key: str, write: Write, name: str) -> None:
        """Make the next reconcile of `key` wait until the cache shows an upcoming creation or deletion.

        Call this before sending the write, because its watch event can arrive before its response.
        """
        if write.resource not in self.watched:
            return
        expires = self._deadline_after(EXPECTATION_TIMEOUT_S)
        if isinstance(write, Create):
            if write.expected:
                self.expectations.expect_creation(key, write.resource, name, expires)
        elif isinstance(write, Delete):
            cached = self.cached(write.resource, name)
            if cached is not None and not is_terminating(cached):
                self.expectations.expect_deletion(key, write.resource, name, write.uid or "", expires)

    def _expect_after_write(self, key: str, write: Write, name: str, response: Object) -> None:
        if isinstance(write, Update | Patch) and write.resource in self.watched and "metadata" in response:
            cached = self.cached(write.resource, name)
            if cached is not None:
                expires = self._deadline_after(EXPECTATION_TIMEOUT_S)
                self.expectations.expect_revision(key, write.resource, name, response, cached, expires)

    def _expect_cache_update_after_conflict(self, key: str, write: Write, name: str, error: ApiError) -> None:
        """After a write was rejected as stale, delay the key's next reconcile briefly until the cache has caught up."""
        if write.resource not in self.watched:
            return
        cached = self.cached(write.resource, name)
        expires = self._deadline_after(UNKNOWN_OUTCOME_TIMEOUT_S)
        if isinstance(write, Create) and error.reason == "AlreadyExists" and cached is None:
            self.expectations.expect_creation(key, write.resource, name, expires)
        elif isinstance(write, Update | Patch) and error.reason == "Conflict" and cached is not None:
            written = write.obj if isinstance(write, Update) else write.patch
            if written.get("metadata", {}).get("resourceVersion"):
                self.expectations.expect_change(key, write.resource, name, written, cached, expires)

    def _with_generated_name(self, obj: ReadOnlyObject) -> ReadOnlyObject:
        """Return the object with a name, generated from `generateName` if it has none."""
        metadata = obj["metadata"]
        if metadata.get("name"):
            return obj
        prefix = metadata["generateName"][: NAME_LIMIT_CHARS - SUFFIX_CHARS]
        suffix = "".join(self.rng.choices(_SUFFIX_ALPHABET, k=SUFFIX_CHARS))
        return {**obj, "metadata": {**metadata, "name": prefix + suffix}}

    def _emit_event(self, emit: EmitEvent, name: str = "", error: str = "") -> None:
        message = emit.message.replace(NAME_PLACEHOLDER, name).replace(ERROR_PLACEHOLDER, error)
        self.recorder.event(emit.about, emit.type, emit.reason, message)

    def _deadline_after(self, seconds: float) -> float:
        return self.clock.monotonic() + seconds


def is_lasting(error: ApiError) -> bool:
    """Return whether a retry is likely to fail too, so that the user must be told."""
    return error.code not in OVERLOAD_CODES and error.reason not in _STALE_CACHE_REASONS


def _key_of_write(write: Write) -> str:
    if isinstance(write, Create | Update):
        return key_of(write.obj)
    return f"{write.namespace}/{write.name}" if write.namespace else write.name


def _namespace_is_terminating(error: ApiError) -> bool:
    causes = error.details.get("causes") or ()
    return any(cause.get("reason") == "NamespaceTerminating" for cause in causes)
