"""Derives the steps of a Pod's lifecycle, such as binding and container start, from changes to the Pod object.

Each step names the actor and function that performed it. docs/internals/walkthrough.md describes the full lifecycle.
"""

import ast
import functools
import importlib.util
from collections.abc import Iterator
from pathlib import Path

import msgspec

from kubus.api.meta import controller_of, has_true_condition
from kubus.api.objects.pods import container_statuses
from kubus.runtime.objects import Object


class FunctionNotFoundError(LookupError):
    """The module or function whose source location was requested does not exist."""


@functools.cache
def locate_function(function: str) -> str:
    """Return the source location ("file:line") of a function named `module:name`. Raises FunctionNotFoundError."""
    module, _, name = function.partition(":")
    try:
        spec = importlib.util.find_spec(module)
    except ModuleNotFoundError:
        spec = None
    if spec is None or spec.origin is None:
        raise FunctionNotFoundError(module)
    line = _find_definition_line(ast.parse(Path(spec.origin).read_bytes()), name.split("."))
    if not line:
        raise FunctionNotFoundError(function)
    is_linked = module.startswith(("kubus.actors.", "kubus.bus.", "kubus.runtime."))  # top-level directories of a clone
    return f"{(module.removeprefix('kubus.') if is_linked else module).replace('.', '/')}.py:{line}"


def _find_definition_line(tree: ast.AST, names: list[str]) -> int:
    for node in ast.iter_child_nodes(tree):
        if isinstance(node, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef) and node.name == names[0]:
            return _find_definition_line(node, names[1:]) if names[1:] else node.lineno
    return 0


CREATE_FUNCTION = "kubus.actors.apiserver.verbs.create:handle_create"
BIND_FUNCTION = "kubus.actors.scheduler.binding:bind_pod"
SANDBOX_FUNCTION = "kubus.actors.kubelet.pods.kuberuntime.starter:ContainerStarter.start_sandbox"
START_FUNCTION = "kubus.actors.kubelet.pods.pod_workers.sync_pod:PodSync.sync_pod"
STATUS_FUNCTION = "kubus.actors.kubelet.status.writer:StatusWriter._write"
DELETE_FUNCTION = "kubus.actors.apiserver.verbs.delete:handle_delete"
TERMINATE_FUNCTION = "kubus.actors.kubelet.pods.kuberuntime.terminator:ContainerTerminator.stop_pod"
CONTROLLER_FUNCTION_BY_KIND = {
    "ReplicaSet": "kubus.actors.controller_manager.workloads.replicaset.reconcile:reconcile",
    "StatefulSet": "kubus.actors.controller_manager.workloads.statefulset.reconcile:reconcile",
    "DaemonSet": "kubus.actors.controller_manager.workloads.daemonset.reconcile:reconcile",
    "Job": "kubus.actors.controller_manager.workloads.job.reconcile:reconcile",
}


class LifecycleStep(msgspec.Struct, frozen=True):
    what: str
    role: str  # role of the responsible actor
    function: str  # the responsible function, as `module:name`


def lifecycle_steps(old: Object | None, new: Object | None) -> list[LifecycleStep]:
    """Return the lifecycle steps that turned the `old` Pod into the `new` one. Either is None if the Pod is absent."""
    return list(_iter_lifecycle_steps(old, new))


def _iter_lifecycle_steps(old: Object | None, new: Object | None) -> Iterator[LifecycleStep]:
    if new is None:
        yield LifecycleStep("Pod deleted", "apiserver", DELETE_FUNCTION)
        return
    if old is None:
        yield from _creation_steps(new)
    was = old or {"metadata": {}, "spec": {}}
    if new["spec"].get("nodeName") and not was["spec"].get("nodeName"):
        yield LifecycleStep(f"Pod bound to node {new['spec']['nodeName']}", "scheduler", BIND_FUNCTION)
    if has_true_condition(new, "PodReadyToStartContainers") and not has_true_condition(
        was, "PodReadyToStartContainers"
    ):
        address = (new.get("status") or {}).get("podIP", "")
        yield LifecycleStep(f"sandbox created with IP {address}", "kubelet", SANDBOX_FUNCTION)
    yield from _container_steps(_container_states(was), _container_states(new))
    if has_true_condition(new, "Ready") != has_true_condition(was, "Ready"):
        yield LifecycleStep(
            "Pod is ready" if has_true_condition(new, "Ready") else "Pod is not ready", "kubelet", STATUS_FUNCTION
        )
    if "deletionTimestamp" in new["metadata"] and "deletionTimestamp" not in was["metadata"]:
        yield LifecycleStep("Pod is terminating; its containers are stopping", "kubelet", TERMINATE_FUNCTION)


def _creation_steps(pod: Object) -> Iterator[LifecycleStep]:
    owner = controller_of(pod)
    if owner is not None and owner["kind"] in CONTROLLER_FUNCTION_BY_KIND:
        yield LifecycleStep(
            f"{owner['kind']} {owner['name']} needs another Pod",
            "controller-manager",
            CONTROLLER_FUNCTION_BY_KIND[owner["kind"]],
        )
    yield LifecycleStep("Pod created", "apiserver", CREATE_FUNCTION)


def _container_steps(was: dict[str, tuple[str, int]], now: dict[str, tuple[str, int]]) -> Iterator[LifecycleStep]:
    for name, (state, restarts) in now.items():
        if was.get(name, ("waiting", 0)) != (state, restarts) and state != "waiting":
            again = f", attempt {restarts + 1}" if restarts and state == "running" else ""
            yield LifecycleStep(f"container {name} is {state}{again}", "kubelet", START_FUNCTION)


def _container_states(pod: Object) -> dict[str, tuple[str, int]]:
    """Return the state and the restart count of each container of a Pod, by container name."""
    return {
        each["name"]: (next(iter(each.get("state") or {}), "waiting"), each.get("restartCount", 0))
        for each in container_statuses(pod)
    }
