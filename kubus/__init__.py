"""Kubus is Kubernetes in Python. Each component of a cluster is a process, called an actor.

Start a cluster with the command `kubus up --detach`, and use it with kubectl or any Kubernetes client. This package
adds three ways to use it from Python.

Control a cluster. `connect` returns a running `Cluster`, and `temporary_cluster` starts one. A `Cluster` reads and
writes objects, and calls, kills and observes actors. `connect_async` returns its asyncio form.

    import kubus

    with kubus.connect() as cluster:
        print(cluster.call("state@m1", "state.status")["leader"])

Add a component, such as an operator. Subclass `Actor`, and list the class under a node's `actors` in the config. It
reaches the Kubernetes API through `ApiClient`, `Informer` and `WorkQueue`:

    class Greeter(kubus.Actor):
        @kubus.method
        async def greet(self, name: str) -> str:
            self.publish("greeted", {"name": name})
            return f"hello {name}"

Test with pytest. The fixture `kubus_cluster` starts a temporary cluster, and resets it before each test:

    def test_app(kubus_cluster):
        kubus_cluster.apply("app.yaml")
        kubus_cluster.wait()

A request that the Kubernetes API rejects raises `ApiError`. A failed call to an actor raises a `BusError`.
`Unavailable`, `Overloaded` and `DeadlineExceeded` are transient, but a call that timed out may have taken effect.
`KubusError` is the base class of these errors, and `KubusTimeoutError` that of the timeouts.

The names in `__all__` are the public interface. So are `__version__`, `kubus.bus.Client`, the fixtures, and
`kubus.api_types`, which has the types of Kubernetes objects for use with `ResourceName`. Everything else is internal.
In the repository, see docs/guides/python.md and docs/reference/python-api.md.
"""

import sys

# Each name is imported on first use, which keeps `import kubus` fast. `__init__.pyi` lists them for type checkers.
_PLACES = {
    "Action": "kubus.chaos.programs.actions",
    "Actor": "kubus.own_actor",
    "ActorFaultProof": "kubus.chaos.faults.injector",
    "ApiClient": "kubus.api.client",
    "ApiError": "kubus.api.errors",
    "ApiWarning": "kubus.client.api",
    "AsyncCluster": "kubus.client.async_cluster",
    "BuildError": "kubus.images.errors",
    "BusError": "kubus.bus.errors",
    "ChildStatus": "kubus.runtime.supervisor.messages",
    "Cluster": "kubus.client.cluster",
    "ClusterStatus": "kubus.runtime.supervisor.messages",
    "CommandFailedError": "kubus.client.commands",
    "ConfigError": "kubus.runtime.config",
    "DeadlineExceeded": "kubus.bus.errors",
    "Diagnosis": "kubus.diagnosis.model",
    "Evidence": "kubus.verdict",
    "ExplorationError": "kubus.explore.scenario",
    "ExplorationReport": "kubus.explore.report",
    "FaultProof": "kubus.chaos.faults.pods",
    "FilterPlugin": "kubus.actors.scheduler.plugin_api",
    "Health": "kubus.diagnosis.model",
    "Hint": "kubus.bus.pubsub",
    "History": "kubus.chaos.history.operations",
    "Informer": "kubus.runtime.informer",
    "KubusError": "kubus.errors",
    "KubusTimeoutError": "kubus.errors",
    "Leader": "kubus.chaos.faults.actor_state",
    "LeadershipLostError": "kubus.bus.errors",
    "Member": "kubus.chaos.workload.definition",
    "MethodInfo": "kubus.cluster.client.method_calls",
    "NoEffectError": "kubus.chaos.faults.processes",
    "NoTraceError": "kubus.tracing.model",
    "NodeState": "kubus.actors.scheduler.plugin_api",
    "NotRunning": "kubus.cluster.client.method_calls",
    "NotSteady": "kubus.chaos.recording.observer",
    "ObjectList": "kubus.api.client.api_client",
    "Operation": "kubus.chaos.history.operations",
    "Outcome": "kubus.verdict",
    "Overloaded": "kubus.bus.errors",
    "PodState": "kubus.actors.scheduler.plugin_api",
    "Problem": "kubus.diagnosis.problems",
    "RemoteError": "kubus.bus.errors",
    "ResourceName": "kubus.runtime.objects",
    "Revision": "kubus.cluster.history.revisions",
    "RevisionHistory": "kubus.cluster.history.revisions",
    "ScorePlugin": "kubus.actors.scheduler.plugin_api",
    "Span": "kubus.tracing.model",
    "TemporaryCluster": "kubus.harness.temporary",
    "Timeline": "kubus.chaos.recording.timeline",
    "Trace": "kubus.tracing.model",
    "Traffic": "kubus.chaos.web.traffic",
    "Unavailable": "kubus.bus.errors",
    "Verdict": "kubus.verdict",
    "WaitError": "kubus.client.objects",
    "Watch": "kubus.client.watch",
    "WatchEvent": "kubus.client.watch",
    "WorkQueue": "kubus.runtime.workqueue",
    "Workload": "kubus.chaos.workload.definition",
    "connect": "kubus.client.cluster",
    "connect_async": "kubus.client.async_cluster",
    "key_of": "kubus.api.meta",
    "method": "kubus.own_actor",
    "owner_reference": "kubus.api.meta",
    "temporary_cluster": "kubus.harness.temporary",
}
__all__ = list(_PLACES)


def __getattr__(name: str) -> object:
    if name == "__version__":  # it is not in `__all__`, because `import *` would replace the importer's own version
        from kubus.runtime.release import VERSION

        return VERSION
    if name not in _PLACES:
        raise AttributeError(f"module 'kubus' has no attribute {name!r}")
    found = globals()[name] = getattr(_import_without_collections(_PLACES[name]), name)
    return found


def _import_without_collections(module: str) -> object:
    """An import creates many objects and almost no garbage, so examining them would only delay a short script."""
    import gc
    from importlib import import_module

    if module in sys.modules or not gc.isenabled():
        return import_module(module)
    gc.disable()
    try:
        return import_module(module)
    finally:
        if not gc.get_freeze_count():  # what the program itself has frozen must stay so
            gc.freeze()
            gc.unfreeze()  # the pair moves all objects to the oldest generation without examining them
        gc.enable()


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__, "__version__"})
