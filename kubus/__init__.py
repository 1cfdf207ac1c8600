"""The public Python API of Kubus.

Use `connect` to control a running cluster, and subclass `Actor` to add a component to one. An actor reaches the
Kubernetes API through `ApiClient`, `Informer` and `WorkQueue`.

A request that the Kubernetes API rejects raises `ApiError`. A failed call on the message bus raises a subclass of
`BusError`, of which `Unavailable`, `Overloaded` and `DeadlineExceeded` are transient.

The names in `__all__` are stable across releases. `kubus.api_types` has the types of Kubernetes objects, for use with
`ResourceName`. All other submodules are internal. See docs/guides/python.md for examples.
"""

# Each name is imported on first use, which keeps `import kubus` fast. `__init__.pyi` lists them for type checkers.
_PLACES = {
    "Actor": "kubus.own_actor",
    "ApiClient": "kubus.api.client",
    "ApiError": "kubus.api.errors",
    "BusError": "kubus.bus.errors",
    "Cluster": "kubus.cluster.client.connection",
    "DeadlineExceeded": "kubus.bus.errors",
    "Hint": "kubus.bus.pubsub",
    "Informer": "kubus.runtime.informer",
    "NotRunning": "kubus.cluster.client.method_calls",
    "NotSteady": "kubus.chaos.steady_state",
    "Overloaded": "kubus.bus.errors",
    "RemoteError": "kubus.bus.errors",
    "ResourceName": "kubus.runtime.objects",
    "Unavailable": "kubus.bus.errors",
    "WorkQueue": "kubus.runtime.workqueue",
    "connect": "kubus.cluster.client.connection",
    "method": "kubus.own_actor",
}
__all__ = list(_PLACES)


def __getattr__(name: str) -> object:
    if name not in _PLACES:
        raise AttributeError(f"module 'kubus' has no attribute {name!r}")
    from importlib import import_module

    found = globals()[name] = getattr(import_module(_PLACES[name]), name)
    return found


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
