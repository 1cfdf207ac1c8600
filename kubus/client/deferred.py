"""The modules that only some methods of the client need. Each is imported on first use, as `deferred.NAME`.

Together they would double the time that a short script takes.
"""

from importlib import import_module
from types import ModuleType
from typing import TYPE_CHECKING

from kubus.cluster.client.fork_safety import fork_lock

_PACKAGES = {
    "actor_state": "kubus.chaos.faults",
    "collector": "kubus.tracing",
    "custom_actors": "kubus.diagnosis",
    "deletions": "kubus.client",
    "dockerfile": "kubus.images",
    "failure_report": "kubus.client",
    "manifests": "kubus.cluster.client",
    "no_quorum": "kubus.client",
    "pod_access": "kubus.client",
    "port_conflicts": "kubus.diagnosis",
    "problems": "kubus.diagnosis",
    "processes": "kubus.chaos.faults",
    "reader": "kubus.tracing",
    "redirection": "kubus.cluster.redirection",
    "simulate": "kubus.cluster.machine",
    "updates": "kubus.client",
    "wait_loop": "kubus.client",
    "waiting": "kubus.client",
    "watch": "kubus.client",
}

if TYPE_CHECKING:
    from kubus.chaos.faults import actor_state as actor_state
    from kubus.chaos.faults import processes as processes
    from kubus.client import deletions as deletions
    from kubus.client import failure_report as failure_report
    from kubus.client import no_quorum as no_quorum
    from kubus.client import pod_access as pod_access
    from kubus.client import updates as updates
    from kubus.client import wait_loop as wait_loop
    from kubus.client import waiting as waiting
    from kubus.client import watch as watch
    from kubus.cluster.client import manifests as manifests
    from kubus.cluster.machine import simulate as simulate
    from kubus.cluster.redirection import redirection as redirection
    from kubus.diagnosis import custom_actors as custom_actors
    from kubus.diagnosis import port_conflicts as port_conflicts
    from kubus.diagnosis import problems as problems
    from kubus.images import dockerfile as dockerfile
    from kubus.tracing import collector as collector
    from kubus.tracing import reader as reader
else:

    def __getattr__(name: str) -> ModuleType:
        if name not in _PACKAGES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        with fork_lock:
            return import_module(f"{_PACKAGES[name]}.{name}")
