"""Tests that the RBAC index is updated incrementally and equals a rebuilt one."""

import random

import orjson
import pytest

from kubus.actors.apiserver.authentication.identities import authenticated_identity
from kubus.actors.apiserver.authorization.rbac import GROUP, RBAC_STORAGE_PREFIX, RbacAuthorizer
from kubus.actors.apiserver.authorization.rules import Attributes
from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache

ROLES = {"roles": "Role", "clusterroles": "ClusterRole"}
BINDINGS = {"rolebindings": "Role", "clusterrolebindings": "ClusterRole"}
NAMESPACES = ("a", "b")
PEOPLE = [authenticated_identity(name, ["dev"]) for name in ("jane", "joe", "system:serviceaccount:a:robot")]


class World:
    def __init__(self) -> None:
        self.cache, self.revision = WatchCache(REGISTRY), 0

    def put(self, plural: str, name: str, namespace: str = "", **fields) -> None:
        self.revision += 1
        metadata = {"resourceVersion": "", "name": name, **({"namespace": namespace} if namespace else {})}
        value = orjson.dumps({"kind": "", "metadata": metadata, **fields})
        self._of(plural).put(Entry.from_stored(self._key(plural, namespace, name), value, self.revision))

    def delete(self, plural: str, name: str, namespace: str = "") -> None:
        self.revision += 1
        self._of(plural).delete(self._key(plural, namespace, name), self.revision)

    def _of(self, plural: str):
        return self.cache.for_prefix(f"{RBAC_STORAGE_PREFIX}{plural}/".encode())

    def _key(self, plural: str, namespace: str, name: str) -> bytes:
        return f"{RBAC_STORAGE_PREFIX}{plural}/{namespace}{'/' if namespace else ''}{name}".encode()


def rule(resource: str) -> dict:
    return {"verbs": ["get"], "apiGroups": [""], "resources": [resource]}


def binds(kind: str, role: str, *subjects: dict) -> dict:
    return {"roleRef": {"apiGroup": GROUP, "kind": kind, "name": role}, "subjects": list(subjects)}


def get_request(namespace: str, resource: str) -> Attributes:
    return Attributes("get", resource=resource, namespace=namespace)


def answers(rbac: RbacAuthorizer) -> list[bool]:
    requests = [get_request(namespace, resource) for namespace in NAMESPACES for resource in ("pods", "secrets")]
    return [rbac.allow_reason(who, what) is not None for who in PEOPLE for what in requests]


def change(world: World, choose: random.Random) -> None:
    plural = choose.choice([*ROLES, *BINDINGS])
    namespace = "" if plural.startswith("cluster") else choose.choice(NAMESPACES)
    name = choose.choice("xyz")
    if choose.random() < 0.3:
        world.delete(plural, name, namespace)
    elif plural in ROLES:
        world.put(plural, name, namespace, rules=[rule(choose.choice(("pods", "secrets")))])
    else:
        subjects = [
            {"kind": "User", "name": "jane"}, {"kind": "Group", "name": "dev"},
            {"kind": "ServiceAccount", "name": "robot", "namespace": "a"},
        ]  # fmt: skip
        kind = choose.choice(("ClusterRole", BINDINGS[plural]))
        world.put(plural, name, namespace, **binds(kind, choose.choice("xyz"), *choose.sample(subjects, 2)))


@pytest.mark.parametrize("seed", range(5))
def test_incremental_index_matches_a_rebuilt_one(seed: int):
    choose, world = random.Random(seed), World()
    followed, seen = RbacAuthorizer(world.cache), set()
    for _ in range(60):
        change(world, choose)
        found = answers(followed)
        assert found == answers(RbacAuthorizer(world.cache))
        seen.add(tuple(found))
    assert len(seen) > 5


def test_a_change_of_one_binding_reads_no_other(monkeypatch):
    world, read = World(), []
    world.put("clusterroles", "view", rules=[rule("pods")])
    for number in range(100):
        world.put("rolebindings", f"b{number}", "a", **binds("ClusterRole", "view", {"kind": "User", "name": "joe"}))
    rbac, content = RbacAuthorizer(world.cache), Entry.content
    assert rbac.allow_reason(PEOPLE[0], get_request("a", "pods")) is None
    monkeypatch.setattr(Entry, "content", lambda entry: read.append(entry.key) or content(entry))
    world.put("rolebindings", "new", "a", **binds("ClusterRole", "view", {"kind": "User", "name": "jane"}))
    assert rbac.allow_reason(PEOPLE[0], get_request("a", "pods"))
    assert read == [f"{RBAC_STORAGE_PREFIX}rolebindings/a/new".encode()]


def test_a_role_and_a_cluster_role_of_one_name_both_grant_their_rules():
    world, jane = World(), {"kind": "User", "name": "jane"}
    world.put("clusterroles", "reader", rules=[rule("pods")])
    world.put("roles", "reader", "a", rules=[rule("secrets")])
    for name, kind in (("first", "ClusterRole"), ("second", "ClusterRole"), ("third", "Role")):
        world.put("rolebindings", name, "a", **binds(kind, "reader", jane))
    rbac = RbacAuthorizer(world.cache)
    assert '"first/a"' in rbac.allow_reason(PEOPLE[0], get_request("a", "pods"))
    assert '"third/a"' in rbac.allow_reason(PEOPLE[0], get_request("a", "secrets"))
