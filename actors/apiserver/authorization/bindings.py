"""An index from RBAC subjects to their role bindings.

The index is updated incrementally, so the cost of a change does not depend on the number of other bindings.
"""

from collections.abc import Iterator
from itertools import chain
from typing import Any, NamedTuple

from kubus.actors.apiserver.request.call import Identity
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.cache.resource_cache import ResourceCache

SERVICE_ACCOUNT_PREFIX = "system:serviceaccount:"
GROUP = "Group"
USER = "User"

Subject = tuple[str, str, str]  # (USER or GROUP, name, namespace or "" for cluster-wide)


class RoleGrant(NamedTuple):
    """A role that a binding grants to one subject."""

    namespace: str
    binding: str
    reference: dict[str, Any]
    subject: dict[str, Any]
    role: str  # the kind and name in `reference`

    @property
    def reason(self) -> str:
        """The authorization reason for access reviews and audit events, worded as in Kubernetes."""
        named = f'"{self.binding}/{self.namespace}"' if self.namespace else f'"{self.binding}"'
        bound = f"{'RoleBinding' if self.namespace else 'ClusterRoleBinding'} {named}"
        role = f'{self.reference.get("kind")} "{self.reference.get("name", "")}"'
        return f"RBAC: allowed by {bound} of {role} to {self.subject.get('kind')} {self._subject_name()}"

    def _subject_name(self) -> str:
        if self.subject.get("kind") == "ServiceAccount":
            return f'"{self.subject["name"]}/{self.subject.get("namespace") or self.namespace}"'
        return f'"{self.subject["name"]}"'


class BindingIndex:
    """An index from subjects to roles, built from either the RoleBindings or the ClusterRoleBindings."""

    def __init__(self, cache: ResourceCache) -> None:
        self._cache = cache
        self._seen = -1
        self._subjects: dict[bytes, tuple[Subject, ...]] = {}
        self._grants: dict[Subject, dict[bytes, RoleGrant]] = {}

    def refresh(self) -> None:
        """Update the index with the bindings that have changed in the watch cache."""
        changes = self._cache.changes_since(self._seen, self._subjects)
        self._seen = self._cache.changed_revision
        for key, entry in changes.items():
            self._unindex_binding(key)
            if entry is not None:
                self._index_binding(entry)

    def grants_for(self, identity: Identity, namespace: str) -> Iterator[RoleGrant]:
        """Return the roles that are bound to a user or their groups in a namespace, or cluster-wide if it is ""."""
        subjects = [(USER, identity.user, namespace), *((GROUP, group, namespace) for group in identity.groups)]
        return chain.from_iterable(self._grants.get(subject, {}).values() for subject in subjects)

    def _index_binding(self, entry: Entry) -> None:
        binding = entry.content()
        name, namespace = binding["metadata"]["name"], binding["metadata"].get("namespace") or ""
        reference = binding.get("roleRef") or {}
        role = f"{reference.get('kind')} {reference.get('name')}"
        found: dict[Subject, RoleGrant] = {}
        for subject in binding.get("subjects") or ():
            found.setdefault(_subject_key(subject, namespace), RoleGrant(namespace, name, reference, subject, role))
        self._subjects[entry.key] = tuple(found)
        for subject_key, grant in found.items():
            self._grants.setdefault(subject_key, {})[entry.key] = grant

    def _unindex_binding(self, key: bytes) -> None:
        for subject in self._subjects.pop(key, ()):
            grants = self._grants[subject]
            del grants[key]
            if not grants:
                del self._grants[subject]


def _subject_key(subject: dict[str, Any], namespace: str) -> Subject:
    if subject.get("kind") == GROUP:
        return GROUP, subject["name"], namespace
    if subject.get("kind") == "ServiceAccount":
        where = subject.get("namespace") or namespace
        return USER, f"{SERVICE_ACCOUNT_PREFIX}{where}:{subject['name']}", namespace
    return USER, subject["name"], namespace
