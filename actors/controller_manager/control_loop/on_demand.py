"""Starts rarely needed controllers when the first relevant object appears.

Until then they use no memory and no extra watches, because the garbage collector already caches the metadata of every
resource. A started controller runs until the term of leadership ends.
"""

import asyncio
import importlib
from collections.abc import Callable
from typing import NamedTuple

from kubus.actors.controller_manager.control_loop.caches import SharedInformers
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.api import features
from kubus.api.config import ClusterConfig
from kubus.api.meta import Object


def _match_any_object(obj: Object) -> bool:
    return True


class ControllerStartTrigger(NamedTuple):
    """The condition that starts an on-demand controller: an object of `resource` matches `predicate`.

    The predicate receives full objects if they are cached, and otherwise only their metadata.
    """

    resource: str
    predicate: Callable[[Object], bool] = _match_any_object
    gate: str = ""  # a feature gate without which the trigger is ignored


class OnDemandController(NamedTuple):
    target: str  # module:class
    triggers: tuple[ControllerStartTrigger, ...]
    # if true, start without waiting for a trigger
    is_configured: Callable[[ClusterConfig], bool] = lambda config: False
    # if false, never start
    is_supported: Callable[[ClusterConfig], bool] = lambda config: True


async def wait_for_start_trigger(triggers: tuple[ControllerStartTrigger, ...], caches: SharedInformers) -> None:
    """Wait until the cluster has an object for which an on-demand controller is needed."""
    seen = asyncio.Event()
    for trigger in triggers:
        if not trigger.gate or features.enabled(trigger.gate):
            _watch_trigger(caches, trigger, seen)
    await seen.wait()


def _watch_trigger(caches: SharedInformers, trigger: ControllerStartTrigger, seen: asyncio.Event) -> None:
    informer = caches.informer(trigger.resource, metadata_only=True)

    def on_object_changed(key: str, old: Object | None, new: Object | None) -> None:
        if new is not None and not seen.is_set() and trigger.predicate(new):
            seen.set()

    informer.on_change(on_object_changed)
    if any(map(trigger.predicate, informer.list())):
        seen.set()


def load_controller_class(target: str) -> type[Controller]:
    module, _, name = target.partition(":")
    found: type[Controller] = getattr(importlib.import_module(module), name)
    return found
