"""Dynamic admission control, which selects and runs the policies and webhooks that match a request.

In both the mutating and the validating phase, policies run before webhooks. Changes in the watch cache are compiled on
the next write, in a thread if they are large. The matches are cached by resource and operation, so a write that matches
nothing costs one comparison of revisions and one dict lookup. Objects that configure admission are exempt, so that a
broken webhook can always be removed.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

import orjson

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.admission.compiled_config import (
    CONFIG_RESOURCES,
    ChangedEntries,
    CompiledAdmissionConfig,
    changed_objects_size_bytes,
    compile_config_changes,
)
from kubus.actors.apiserver.admission.policies.configuration import Policy
from kubus.actors.apiserver.admission.webhooks.configuration import Webhook
from kubus.actors.apiserver.admission.webhooks.dispatch import (
    MatchedWebhook,
    WebhookDispatcher,
    call_validating_webhooks,
)
from kubus.actors.apiserver.admission.webhooks.rules import equivalent_resources, find_match
from kubus.actors.apiserver.request.dependencies import Dependencies
from kubus.actors.apiserver.request.offload import LARGE_OBJECT_BYTES, run_in_thread
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.storage.cache.resource_cache import ResourceCache, changed_revision_of
from kubus.api.meta import Object

BuiltinMutator = Callable[[AdmissionAttributes, Object], Awaitable[None]]


class Mutator(Protocol):
    """A mutating policy or webhook that matches a resource and operation."""

    @property
    def uid(self) -> str: ...

    @property
    def is_reinvoked(self) -> bool: ...

    async def mutate(self, attrs: AdmissionAttributes, obj: Object | None, old: Object | None, at_round: int) -> bool:
        """Mutate the object and return whether it changed. Raises ApiError if the request is denied.

        `at_round` is 0 for the first invocation and 1 for a reinvocation.
        """


async def run_mutators(
    mutators: Sequence[Mutator],
    attrs: AdmissionAttributes,
    obj: Object | None,
    old: Object | None,
    run_builtin_plugins: BuiltinMutator | None,
) -> None:
    """Run the mutating policies and webhooks in sequence. Raises ApiError if one denies the request.

    If one changes the object, the built-in plugins run again, and so do the earlier mutators with reinvocationPolicy
    IfNeeded. No mutator runs more than twice, and the second round includes only mutators from the first.
    """
    called: set[str] = set()
    again: set[str] = set()
    changed = False
    for mutator in mutators:
        if await mutator.mutate(attrs, obj, old, 0):
            again |= called
            called = set()
            changed = True
        if mutator.is_reinvoked:
            called.add(mutator.uid)
    if not changed or obj is None:
        return
    if run_builtin_plugins is not None:
        before = orjson.dumps(obj)
        await run_builtin_plugins(attrs, obj)
        if orjson.dumps(obj) != before:
            again |= called
    for mutator in mutators:
        if mutator.uid in again:
            await mutator.mutate(attrs, obj, old, 1)


if TYPE_CHECKING:
    from kubus.actors.apiserver.admission.policies.bound import MatchedPolicy

GROUP = "admissionregistration.k8s.io"
_STORAGE_PREFIX = f"/registry/{GROUP}/".encode()

MatchCacheKey = tuple[Resource, str, str]  # resource, subresource, operation

MAX_CACHED_MATCHES = 4096  # maximum number of cached plans


@dataclass(frozen=True, slots=True)
class MatchingPoliciesAndWebhooks:
    """The policies and webhooks that match one resource, subresource and operation."""

    mutators: tuple[Mutator, ...] = ()
    policies: tuple[MatchedPolicy, ...] = ()
    hooks: tuple[MatchedWebhook, ...] = ()


NO_MATCHING_HOOKS = MatchingPoliciesAndWebhooks()


class DynamicAdmission:
    def __init__(self, dispatcher: WebhookDispatcher | None = None) -> None:
        self._dispatcher = dispatcher or WebhookDispatcher()
        self._sources: tuple[ResourceCache, ...] = ()
        self._seen: tuple[int, ...] | None = None
        self._needs_background_compile = False  # a change is too large to compile on the event loop
        self._compile_task: asyncio.Task[None] | None = None
        self._configured = CompiledAdmissionConfig()
        # None if no policy or webhook exists
        self._plans: dict[MatchCacheKey, MatchingPoliciesAndWebhooks] | None = None

    def may_have_matching_hooks(self, attrs: AdmissionAttributes) -> bool:
        """Return whether an admission policy or webhook matches the request, or may match once it has been compiled."""
        plan = self._get_matching_hooks(attrs)
        return self._needs_background_compile or (
            plan is not NO_MATCHING_HOOKS and bool(plan.mutators or plan.policies or plan.hooks)
        )

    async def wait_until_compiled(self, attrs: AdmissionAttributes) -> None:
        """Wait until all policies and webhooks that existed before this request are compiled. Raises ApiError."""
        self._compile_changes_if_small(attrs.deps)
        while self._needs_background_compile and attrs.resource.group != GROUP:
            if self._compile_task is None:
                self._compile_task = asyncio.create_task(self._compile_in_thread())
            await asyncio.shield(self._compile_task)
            self._compile_changes_if_small(attrs.deps)

    def has_mutators(self, attrs: AdmissionAttributes) -> bool:
        return bool(self._get_matching_hooks(attrs).mutators)

    def has_validators(self, attrs: AdmissionAttributes) -> bool:
        plan = self._get_matching_hooks(attrs)
        return bool(plan.policies or plan.hooks)

    async def mutate(
        self,
        attrs: AdmissionAttributes,
        obj: Object | None,
        old: Object | None,
        run_builtin_plugins: BuiltinMutator | None,
    ) -> None:
        """Run the matching mutating policies and webhooks. Raises ApiError if denied."""
        await run_mutators(self._get_matching_hooks(attrs).mutators, attrs, obj, old, run_builtin_plugins)

    async def validate(self, attrs: AdmissionAttributes, obj: Object | None, old: Object | None) -> None:
        """Run the matching validating policies and webhooks. Raises ApiError if denied."""
        plan = self._get_matching_hooks(attrs)
        if plan.policies:
            from kubus.actors.apiserver.admission.policies.validation import enforce_validating_policies  # loads CEL

            await enforce_validating_policies(plan.policies, attrs, obj, old)
        if plan.hooks:
            await call_validating_webhooks(plan.hooks, attrs, obj, old)

    async def close(self) -> None:
        await self._dispatcher.close()

    def _get_matching_hooks(self, attrs: AdmissionAttributes) -> MatchingPoliciesAndWebhooks:
        self._compile_changes_if_small(attrs.deps)
        if self._plans is None:
            return NO_MATCHING_HOOKS
        key = (attrs.resource, attrs.subresource, attrs.operation)
        plan = self._plans.get(key)
        if plan is None:
            if len(self._plans) >= MAX_CACHED_MATCHES:
                self._plans.clear()
            plan = self._plans[key] = self._find_matching_hooks(attrs)
        return plan

    def _compile_changes_if_small(self, deps: Dependencies) -> None:
        """Compile changed admission policies and webhooks, unless they are so large that they need a thread."""
        seen = tuple(map(changed_revision_of, self._sources))
        if seen == self._seen:
            return
        if not self._sources:
            self._sources = tuple(
                deps.cache.for_prefix(_STORAGE_PREFIX + name.encode() + b"/") for name in CONFIG_RESOURCES
            )
            seen = tuple(map(changed_revision_of, self._sources))
        changes = self._uncompiled_changes()
        self._needs_background_compile = changed_objects_size_bytes(changes) > LARGE_OBJECT_BYTES
        if not self._needs_background_compile:
            self._set_compiled_config(compile_config_changes(self._configured, changes), seen)

    async def _compile_in_thread(self) -> None:
        try:
            seen = tuple(map(changed_revision_of, self._sources))
            self._set_compiled_config(
                await run_in_thread(compile_config_changes, self._configured, self._uncompiled_changes()), seen
            )
        finally:
            self._compile_task = None

    def _uncompiled_changes(self) -> list[ChangedEntries]:
        seen = self._seen or (-1,) * len(self._sources)
        known = self._configured.compiled
        return [
            source.changes_since(*since)
            for source, since in zip(self._sources, zip(seen, known, strict=True), strict=True)
        ]

    def _set_compiled_config(self, configured: CompiledAdmissionConfig, seen: tuple[int, ...]) -> None:
        self._configured, self._seen = configured, seen
        self._needs_background_compile = False
        self._plans = None if configured.is_empty else {}

    def _find_matching_hooks(self, attrs: AdmissionAttributes) -> MatchingPoliciesAndWebhooks:
        if attrs.resource.group == GROUP:
            return NO_MATCHING_HOOKS
        configured = self._configured.without_plugins(attrs.deps.admission.disabled)
        mutators: list[Mutator] = []
        for bound in _matching_policies(configured.mutating_policies, attrs):
            from kubus.actors.apiserver.admission.policies.mutation import create_policy_mutators  # loads CEL

            mutators += create_policy_mutators(bound)
        return MatchingPoliciesAndWebhooks(
            mutators=(*mutators, *self._matching_webhooks(configured.mutating, attrs)),
            policies=tuple(_matching_policies(configured.validating_policies, attrs)),
            hooks=self._matching_webhooks(configured.validating, attrs),
        )

    def _matching_webhooks(self, hooks: tuple[Webhook, ...], attrs: AdmissionAttributes) -> tuple[MatchedWebhook, ...]:
        found = []
        policies = {hook.match_policy for hook in hooks}
        candidates = {policy: equivalent_resources(attrs.deps.registry, attrs.resource, policy) for policy in policies}
        for hook in hooks:
            match = find_match(hook.rules, candidates[hook.match_policy], attrs.subresource, attrs.operation)
            if match is not None:
                found.append(MatchedWebhook(self._dispatcher, hook, match))
        return tuple(found)


def _matching_policies(policies: tuple[Policy, ...], attrs: AdmissionAttributes) -> Iterator[MatchedPolicy]:
    for policy in policies:
        # loads CEL, so import only once a policy exists
        from kubus.actors.apiserver.admission.policies.bound import match_policy_and_bindings

        bound = match_policy_and_bindings(
            policy, attrs.deps.registry, attrs.resource, attrs.subresource, attrs.operation
        )
        if bound is not None:
            yield bound
