"""Incremental compilation of admission policies and webhook configurations.

Only changed objects are recompiled. The functions are pure, so large objects can be compiled in a thread.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import chain
from typing import Any, NamedTuple

from kubus.actors.apiserver.admission.policies.configuration import (
    Policy,
    attach_bindings,
    compile_binding,
    compile_policy,
)
from kubus.actors.apiserver.admission.webhooks.configuration import Webhook, assign_call_order, compile_webhooks
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.api import features

CONFIG_RESOURCES = {
    "mutatingwebhookconfigurations": compile_webhooks,
    "validatingwebhookconfigurations": compile_webhooks,
    "mutatingadmissionpolicies": compile_policy,
    "mutatingadmissionpolicybindings": compile_binding,
    "validatingadmissionpolicies": compile_policy,
    "validatingadmissionpolicybindings": compile_binding,
}

ChangedEntries = Mapping[bytes, Entry | None]  # by storage key; None for a deleted object


class CompiledAdmissionConfig(NamedTuple):
    """All compiled admission policies, policy bindings and webhook configurations.

    `compiled` has one dict for each resource in CONFIG_RESOURCES, sorted by object name.
    """

    compiled: tuple[dict[bytes, Any], ...] = tuple({} for _ in CONFIG_RESOURCES)
    mutating: tuple[Webhook, ...] = ()
    validating: tuple[Webhook, ...] = ()
    mutating_policies: tuple[Policy, ...] = ()
    validating_policies: tuple[Policy, ...] = ()

    @property
    def is_empty(self) -> bool:
        return not any(self[1:])

    def without_plugins(self, disabled: frozenset[str]) -> CompiledAdmissionConfig:
        """Return the configuration without the webhooks and policies of disabled admission plugins."""
        has_mutating_policies = self.mutating_policies and features.enabled("MutatingAdmissionPolicy")
        return CompiledAdmissionConfig(
            self.compiled,
            () if "MutatingAdmissionWebhook" in disabled else self.mutating,
            () if "ValidatingAdmissionWebhook" in disabled else self.validating,
            () if "MutatingAdmissionPolicy" in disabled or not has_mutating_policies else self.mutating_policies,
            () if "ValidatingAdmissionPolicy" in disabled else self.validating_policies,
        )


def changed_objects_size_bytes(changes: Iterable[ChangedEntries]) -> int:
    return sum(len(entry.body) for of_source in changes for entry in of_source.values() if entry is not None)


def compile_config_changes(
    known: CompiledAdmissionConfig, changes: Sequence[ChangedEntries]
) -> CompiledAdmissionConfig:
    """Return the compiled admission configuration, updated with the changed policies, bindings and webhooks."""
    compiled = tuple(map(_recompile_changed_objects, CONFIG_RESOURCES.values(), known.compiled, changes, strict=False))
    mutating, validating, *policies = (list(of_source.values()) for of_source in compiled)
    return CompiledAdmissionConfig(
        compiled,
        assign_call_order(chain.from_iterable(mutating)),
        assign_call_order(chain.from_iterable(validating)),
        attach_bindings(policies[0], policies[1]),
        attach_bindings(policies[2], policies[3]),
    )


def _recompile_changed_objects(
    compile_object: Any, known: dict[bytes, Any], changes: ChangedEntries
) -> dict[bytes, Any]:
    if not changes:
        return known
    kept = {key: found for key, found in known.items() if key not in changes}
    new = {key: compile_object(entry.content()) for key, entry in changes.items() if entry is not None}
    return dict(sorted((kept | new).items()))
