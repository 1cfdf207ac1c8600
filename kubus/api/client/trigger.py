"""Labels the writes of a reconcile with the watch event that caused it, for `kubus history`."""

from contextvars import ContextVar

from kubus.api.messages import Trigger


class TriggerScope:
    """A context in which the API client sends a trigger with each write.

    Tasks that are created in the context inherit the trigger, but lose it when the context ends.
    """

    __slots__ = ("trigger",)

    def __init__(self, trigger: Trigger | None) -> None:
        self.trigger = trigger

    def __enter__(self) -> None:
        _scope.set(self)

    def __exit__(self, *exception: object) -> None:
        self.trigger = None


_scope: ContextVar[TriggerScope | None] = ContextVar("trigger", default=None)


def current_trigger() -> Trigger | None:
    scope = _scope.get()
    return scope.trigger if scope is not None else None
