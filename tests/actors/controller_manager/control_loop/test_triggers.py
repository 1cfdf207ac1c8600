"""A write carries a trigger only if that watch event queued the key."""

import asyncio

import msgspec

from kubus.actors.controller_manager.auth.serviceaccount import ServiceAccountController
from kubus.actors.controller_manager.control_loop.triggers import Triggers
from kubus.actors.controller_manager.garbage_collector.controller import GarbageCollector
from kubus.api.client.trigger import TriggerScope, current_trigger
from kubus.api.messages import ApiRequest, Trigger
from kubus.bus.record import Record, decode, encode
from kubus.runtime.clock import ManualClock
from kubus.runtime.workqueue import WorkQueue
from tests.actors.controller_manager.simulation import Simulation

FIRST, SECOND = ("pods", "default/a", "updated", "5"), ("pods", "default/b", "deleted", "")
TRIGGER = Trigger("job", *FIRST)


def test_first_event_is_the_trigger_and_later_ones_are_counted():
    triggers = Triggers("job", WorkQueue(ManualClock()))
    triggers.enqueue(["k", "k"], FIRST)
    triggers.enqueue(["k", "other"], SECOND)
    assert (triggers.take("k"), triggers.take("other")) == (Trigger("job", *FIRST, 1), Trigger("job", *SECOND))
    assert triggers.take("k") is None, "a retry has no trigger"


def test_key_that_something_else_queued_has_no_trigger():
    queue = WorkQueue(ManualClock())
    triggers = Triggers("job", queue)
    queue.add("timer")
    triggers.enqueue(["listed"], None)
    triggers.enqueue(["timer", "listed"], FIRST)
    assert (triggers.take("timer"), triggers.take("listed")) == (None, None)


def test_task_that_outlives_the_reconcile_loses_the_trigger():
    async def read():
        return current_trigger()

    async def main():
        with TriggerScope(TRIGGER):
            assert await asyncio.create_task(read()) == TRIGGER
            later = asyncio.create_task(read())
        assert await later is None

    asyncio.run(main())


def test_trigger_is_optional_on_the_wire():
    fields = [(field.name, field.type) for field in msgspec.structs.fields(ApiRequest)][:6]
    earlier = msgspec.defstruct("EarlierRequest", fields, bases=(Record,))
    received = decode(encode(ApiRequest("PUT", "/p", trigger=TRIGGER)), earlier)
    assert decode(encode(received), ApiRequest) == ApiRequest("PUT", "/p")


def record_triggers(simulation: Simulation, verb: str) -> list[Trigger | None]:
    """Return a list that receives the trigger of each request with this verb."""
    found, send = [], getattr(simulation.world.client, verb)

    def record_and_send(*arguments, **options):
        found.append(current_trigger())
        return send(*arguments, **options)

    setattr(simulation.world.client, verb, record_and_send)
    return found


def converge_before_and_after(simulation: Simulation, change) -> None:
    async def main():
        await simulation.begin()
        for action in (change, lambda: None):
            while await simulation._step():
                pass
            action()

    asyncio.run(main())


def test_object_from_the_initial_list_is_not_a_trigger():
    simulation = Simulation(1, [ServiceAccountController])
    world, triggers = simulation.world, record_triggers(simulation, "create")
    assert list(world.objects["namespaces"]) == ["default"]
    converge_before_and_after(simulation, lambda: world.put("namespaces", {"metadata": {"name": "watched"}}))
    assert [trigger and (trigger.key, trigger.event) for trigger in triggers] == [None, ("watched", "created")]


def test_garbage_collector_names_the_deleted_owner():
    simulation = Simulation(1, [GarbageCollector])
    world, triggers = simulation.world, record_triggers(simulation, "delete")
    owner = world.put("configmaps", {"metadata": {"namespace": "default", "name": "owner"}})
    reference = {"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": owner["metadata"]["uid"]}
    world.put("configmaps", {"metadata": {"namespace": "default", "name": "owned", "ownerReferences": [reference]}})
    converge_before_and_after(simulation, lambda: world.remove("configmaps", owner))
    assert [(trigger.key, trigger.event) for trigger in triggers] == [("default/owner", "deleted")]
