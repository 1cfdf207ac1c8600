"""Helpers that generate thousands of established CRDs of a realistic size (about 40 KB)."""

from typing import Any

from kubus.actors.apiserver.customresources import conditions
from kubus.actors.apiserver.customresources.definition import CustomResourceDefinitionStrategy
from kubus.actors.apiserver.storage.stored import encode_stored
from kubus.actors.state.messages import Put, Txn
from tests.actors.apiserver.customresources.definitions import definition, version
from tests.actors.apiserver.states import FaultyState

NOW = "2026-01-01T00:00:00Z"
A_GROUP = 5  # definitions
WIDTH, DEPTH = 6, 3  # of a schema: fields of an object, and objects within objects
HELP = "What this field is for, which values it may have, and what its controller does when it is changed. "
A_TXN = 25  # objects, which one request has room for


def branch(depth: int) -> dict[str, Any]:
    """A part of a schema, with parts of its own."""
    if not depth:
        return {"type": "string", "description": HELP, "maxLength": 63}
    fields = {f"field{i}": branch(depth - 1) for i in range(WIDTH)}
    return {"type": "object", "description": HELP, "properties": fields, "required": ["field0"]}


def made(number: int) -> dict[str, Any]:
    """Return a CRD without a status."""
    spec = {**branch(DEPTH), "description": f"What number {number} shall be."}
    group = f"group{number // A_GROUP}.example.com"
    return definition(
        f"things{number}", f"Thing{number}", group, versions=[version(spec=spec, subresources={"status": {}})]
    )


def established(number: int) -> dict[str, Any]:
    """Return a CRD with the status of an established one."""
    obj = made(number)
    strategy = CustomResourceDefinitionStrategy()
    strategy.default(obj)
    obj["metadata"] |= {"uid": f"00000000-0000-4000-8000-{number:012x}", "creationTimestamp": NOW, "generation": 1}
    obj["status"] = strategy.initial_status(obj)
    obj["status"] = conditions.desired_status(obj, [], NOW)
    return obj


async def store(state: FaultyState, count: int) -> None:
    """Put established definitions into a state, as another API server has left them."""
    prefix = b"/registry/apiextensions.k8s.io/customresourcedefinitions/"
    puts = []
    for number in range(count):
        obj = established(number)
        puts.append(Put(prefix + obj["metadata"]["name"].encode(), encode_stored(obj)))
    for first in range(0, count, A_TXN):
        await state.txn(Txn([], puts[first : first + A_TXN]))


async def store_objects(state: FaultyState, number: int, count: int) -> None:
    """Put objects of a definition into a state."""
    group = f"group{number // A_GROUP}.example.com"
    for first in range(0, count, A_TXN):
        puts = []
        for i in range(first, first + A_TXN):
            metadata = {"name": f"o{i:07d}", "namespace": "default", "uid": f"{i}", "creationTimestamp": NOW}
            obj = {"kind": f"Thing{number}", "apiVersion": f"{group}/v1", "metadata": metadata, "spec": {}}
            puts.append(Put(f"/registry/{group}/things{number}/default/o{i:07d}".encode(), encode_stored(obj)))
        await state.txn(Txn([], puts))
