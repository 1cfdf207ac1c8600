"""Caches the system objects that the API server creates at its first start, and copies them into each new store.

A server that starts on a copy behaves as after a restart, and creates any object that is missing.
"""

from typing import Any

from kubus.actors.apiserver.storage.cache.reflector import ROOT_END
from kubus.actors.apiserver.storage.cache.watch_cache import REGISTRY_PREFIX
from kubus.actors.state.messages import MAX_TXN_OPERATIONS, Put, Range, Txn
from kubus.api import features
from tests.actors.apiserver.states import FaultyState

_made: dict[object, list[Put]] = {}


def _key(network: dict[str, Any]) -> object:
    """Return the settings on which the system objects depend."""
    return features.current(), repr(network)


async def copy_into(state: FaultyState, network: dict[str, Any]) -> None:
    """Copy the cached objects into an empty store, if there are any."""
    puts = _made.get(_key(network), [])
    for first in range(0, len(puts), MAX_TXN_OPERATIONS):
        await state.txn(Txn([], puts[first : first + MAX_TXN_OPERATIONS]))


async def remember(state: FaultyState, network: dict[str, Any]) -> None:
    """Cache the objects that a server has created in an empty store."""
    if _key(network) not in _made:
        found = await state.range(Range(REGISTRY_PREFIX, ROOT_END))
        _made[_key(network)] = [Put(kv.key, kv.value) for kv in found.result.kvs]
