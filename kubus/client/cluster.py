"""`kubus.connect()` and `Cluster`, the synchronous form of `AsyncCluster`."""

import os
from collections import deque
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Literal, overload

from kubus.api.client import ApiClient
from kubus.bus.address import Directory
from kubus.chaos.programs import actor_faults, disk_faults, disruptions, pod_faults
from kubus.client import faults
from kubus.client.async_cluster import AsyncCluster
from kubus.client.commands import CommandFailedError
from kubus.client.objects import Patch, WaitError
from kubus.cluster.client import connection
from kubus.cluster.client.connection import blocking, blocking_iterator, select_data_dir
from kubus.cluster.client.targets import OMITTED, Omitted
from kubus.runtime.objects import Object, ReadOnlyObject, ResourceName

if TYPE_CHECKING:
    from kubus.verdict import Verdict


class Cluster(connection.SyncConnection):
    """A running cluster, as returned by `kubus.connect()`. Its methods also work inside a running event loop.

    Threads and forked processes can share a `Cluster`, but not its iterators. If many API requests are in flight,
    further ones wait in a queue. On a control-plane machine, the methods for actors reach the actors of all machines.

    A `resource` is a name as in kubectl, such as "pods", "deploy" or "deployments.apps", or a `ResourceName`, which
    also gives the objects a static type. Objects are plain dicts. To select a version, append it, as in
    "widgets.example.com/v1alpha1". Without a version, `PLURAL.GROUP` selects `v1` if the cluster serves it, and other
    forms select the preferred version.

    You can name one object in three ways: `get("deploy", "web")`, `get("deploy/web")` or `get(obj)`. With the last two,
    pass the namespace as a keyword. Cluster-scoped resources ignore the namespace. A name or namespace is invalid if it
    is empty, is `.` or `..`, or contains `/` or `%`. The call then raises ApiError with the code 404, and changes
    nothing.

    `timeout_s` limits a whole call, although finding the cause of a failure can take a few seconds more. For `stream`
    and for faults, it limits only the start. Every timeout is a KubusTimeoutError, and also has the class below:

    `wait`                          60 s by default, WaitError
    `exec`                          60 s, CommandFailedError
    `settle`, `advance_time`        60 s, TimeoutError
    `watch`, `tap`                  no limit, TimeoutError
    `run`, `kubectl`, `actor_log`   60 s, `subprocess.TimeoutExpired`
    `restart`, `build`, `load`      600 s, `subprocess.TimeoutExpired`
    other methods                   mostly 10 s for each request, DeadlineExceeded or Unavailable
    """

    _async: AsyncCluster
    _async_type = AsyncCluster
    _test_failures = (WaitError, CommandFailedError)

    apply = blocking(AsyncCluster.apply)
    objects = blocking(AsyncCluster.objects)
    delete = blocking(AsyncCluster.delete)
    watch = blocking_iterator(AsyncCluster.watch)
    restart = blocking(AsyncCluster.restart)
    actor_log = blocking(AsyncCluster.actor_log)
    logs = blocking(AsyncCluster.logs)
    exec = blocking(AsyncCluster.exec)
    port_forward = blocking(AsyncCluster.port_forward)
    load = blocking(AsyncCluster.load)
    build = blocking(AsyncCluster.build)
    run = blocking(AsyncCluster.run)
    kubectl = blocking(AsyncCluster.kubectl)
    set_tracing = blocking(AsyncCluster.set_tracing)
    problems = blocking(AsyncCluster.problems)
    trace = blocking(AsyncCluster.trace)
    chaos = blocking(AsyncCluster.chaos)
    record = faults.record
    leader = blocking(AsyncCluster.leader)
    crash = blocking(AsyncCluster.crash)
    keep_down = actor_faults.keep_down
    pause = actor_faults.pause
    isolate = actor_faults.isolate
    partition_actors = actor_faults.partition_actors
    delay_messages = actor_faults.delay_messages
    lose_messages = actor_faults.lose_messages
    shift_clock = actor_faults.shift_clock
    disk_full = actor_faults.disk_full
    delay_disk = actor_faults.delay_disk
    crash_at = actor_faults.crash_at
    node_down = actor_faults.node_down
    cut_link = actor_faults.cut_link
    slow_link = actor_faults.slow_link
    partition = pod_faults.partition
    lose_packets = pod_faults.lose_packets
    delay_packets = pod_faults.delay_packets
    limit_bandwidth = pod_faults.limit_bandwidth
    fail_dns = pod_faults.fail_dns
    stress = pod_faults.stress
    pause_containers = pod_faults.pause_containers
    kill_containers = blocking(AsyncCluster.kill_containers)
    power_loss = blocking(AsyncCluster.power_loss)
    power_off = disk_faults.power_off
    stall_disk = disk_faults.stall_disk
    slow_disk = disk_faults.slow_disk
    fill_disk = disk_faults.fill_disk
    rollout = disruptions.rollout
    scale_down = disruptions.scale_down
    drain = disruptions.drain
    lag_endpoints = disruptions.lag_endpoints

    # With `blocking`, mypy would not infer the results of these for a resource that is a plain string.
    # They repeat the docstrings of `AsyncCluster`, because an editor does not see an assignment to `__doc__`.

    def create[ObjectT: ReadOnlyObject = Object](
        self,
        resource: ResourceName[ObjectT] | str | ObjectT,
        obj: ReadOnlyObject | Omitted = OMITTED,
        namespace: str | None = None,
        *,
        timeout_s: float | None = None,
    ) -> ObjectT:
        """Create an object, and return it. Raises ApiError with the code 409 if it exists.

        Args:
            resource: The object, or a resource such as "pods".
            obj: The object, if the first argument is a resource.
            namespace: Where to create it. The default is its own namespace, or else `default`.
            timeout_s: The time limit of the whole call, in seconds.
        """
        return self._run(lambda cluster: cluster.create(resource, obj, namespace, timeout_s=timeout_s))

    def get[ObjectT: ReadOnlyObject = Object](
        self,
        resource: ResourceName[ObjectT] | str | ObjectT,
        name: str | Omitted = OMITTED,
        namespace: str | None = "default",
        *,
        timeout_s: float | None = None,
    ) -> ObjectT:
        """Return an object. Raises ApiError with the code 404 if it does not exist.

        Args:
            resource: An object, a "KIND/NAME", or a resource such as "pods".
            name: The object's name, if the first argument is only a resource.
            namespace: The object's namespace, unless you pass an object that has one.
            timeout_s: The time limit of the whole call, in seconds.
        """
        return self._run(lambda cluster: cluster.get(resource, name, namespace, timeout_s=timeout_s))

    def update[ObjectT: ReadOnlyObject = Object](
        self,
        resource: ResourceName[ObjectT] | str | ObjectT,
        name: str | ObjectT | Omitted = OMITTED,
        namespace: str | None = "default",
        *,
        change: Callable[[ObjectT], object] | None = None,
        subresource: str | None = None,
        timeout_s: float | None = None,
    ) -> ObjectT:
        """Replace an object, and return its new state.

        `update(obj)` and `update(resource, obj)` raise ApiError if the object has changed since it was read.

        Raises ValueError if a new status has had no effect because it needs `subresource="status"`, or if `change`
        returns a partial object instead of modifying its argument. By default, conflicts are retried for 60 s.

        Args:
            resource: An object, a "KIND/NAME", or a resource such as "pods".
            name: The object or its name, if the first argument is only a resource.
            namespace: The object's namespace, unless you pass an object that has one.
            change: A function that modifies the current object. After a conflict, it is called again.
            subresource: A subresource to address instead of the object, such as "status".
            timeout_s: The time limit of the whole call, in seconds.
        """
        options = {"change": change, "subresource": subresource, "timeout_s": timeout_s}
        return self._run(lambda cluster: cluster.update(resource, name, namespace, **options))

    def patch[ObjectT: ReadOnlyObject = Object](
        self,
        resource: ResourceName[ObjectT] | str | ObjectT,
        name: str | Patch | Omitted = OMITTED,
        patch: Patch | Omitted = OMITTED,
        namespace: str | None = "default",
        *,
        subresource: str | None = None,
        kind: Literal["json", "merge", "strategic"] = "merge",
        timeout_s: float | None = None,
    ) -> ObjectT:
        """Patch an object, and return its new state. The patch follows the arguments that name the object.

        Args:
            resource: An object, a "KIND/NAME", or a resource such as "pods".
            name: The object's name, if the first argument is only a resource.
            patch: The fields to change, or a list of operations if `kind` is "json".
            namespace: The object's namespace, unless you pass an object that has one.
            subresource: A subresource to address instead of the object, such as "status".
            kind: The format of the patch: JSON Patch, JSON Merge Patch or strategic merge patch.
            timeout_s: The time limit of the whole call, in seconds.
        """
        options = {"subresource": subresource, "kind": kind, "timeout_s": timeout_s}
        return self._run(lambda cluster: cluster.patch(resource, name, patch, namespace, **options))

    @overload
    def wait(self, target: float | None = None, *, timeout_s: float | None = None) -> None: ...
    @overload
    def wait[ObjectT: ReadOnlyObject = Object](
        self,
        target: ResourceName[ObjectT] | str | ObjectT,
        name: str | None = None,
        condition: str | Callable[[ObjectT], object] | None = None,
        *,
        namespace: str | None = ...,
        deleted: bool = False,
        exists: bool = False,
        timeout_s: float | None = None,
    ) -> ObjectT: ...
    @overload
    def wait[ObjectT: ReadOnlyObject](
        self,
        target: list[ObjectT],
        *,
        condition: str | Callable[[ObjectT], object] | None = None,
        namespace: str | None = ...,
        deleted: bool = False,
        exists: bool = False,
        timeout_s: float | None = None,
    ) -> list[ObjectT]: ...
    def wait[ObjectT: ReadOnlyObject = Object](
        self,
        target: ResourceName[ObjectT] | str | ObjectT | list[ObjectT] | float | None = None,
        name: str | None = None,
        condition: str | Callable[[ObjectT], object] | None = None,
        *,
        namespace: str | None = "default",
        deleted: bool = False,
        exists: bool = False,
        timeout_s: float | None = None,
    ) -> ObjectT | list[ObjectT] | None:
        """Wait for one object, or for each in a list such as the result of `apply`, and return the new state.

        By default, the object must exist and not have failed, and a Pod or workload must be ready and stay up. A Job
        or Helm hook must succeed. Raises WaitError on timeout, and at once if a Job or Pod has failed for good.

        Args:
            target: An object, a list of objects, a "KIND/NAME" or a resource. Omit it to wait for all Pods and
                workloads, of which there must be one. A number is taken as `timeout_s`.
            name: The object's name, if the first argument is only a resource.
            condition: A condition type such as "Ready" or "Ready=False", a `Health`, or a predicate of the object.
            namespace: The object's namespace, unless you pass an object that has one.
            deleted: Wait until the object is gone.
            exists: Wait only until the object exists, whether or not it works.
            timeout_s: The time limit in seconds, by default 60.
        """
        __tracebackhide__ = True
        options = {"namespace": namespace, "deleted": deleted, "timeout_s": timeout_s}
        return self._run(lambda cluster: cluster.wait(target, name, condition, exists=exists, **options))

    @property
    def real(self) -> bool:
        """Whether containers run. Otherwise, the nodes are simulated."""
        return self._async.real

    @property
    def kubeconfig(self) -> Path:
        """The path of a kubeconfig for any Kubernetes client."""
        return self._async.kubeconfig

    @property
    def verdicts(self) -> deque[Verdict]:
        """The verdict of each `wait`."""
        return self._async.verdicts

    def environment(self) -> dict[str, str]:
        """Return the environment in which all clients find this cluster, and no other.

        Raises RuntimeError if a program could still reach a remote cluster by accident.
        """
        return self._async.environment()

    def through(self, node: str) -> Cluster:
        """Return a client that reads and writes objects only through the API server of `node`, even if cut off.

        It is closed with this client. Raises ValueError if the node has no API server.
        """
        if (view := self._views.get(node)) is None:
            view = Cluster.__new__(Cluster)  # not a subclass, whose end could remove the cluster
            view._attach(self._async._connect_through(node))
            view._opened.callback(self._views.pop, node, None)
            self._opened.callback(view.close)
            self._views[node] = view
        return view

    def connect_async(self) -> AsyncCluster:
        """Return a new asyncio connection to this cluster, for use with `async with`."""
        return self._async._connect_again()

    def _attach(self, connection: connection.AsyncConnection) -> None:
        super()._attach(connection)
        self._views: dict[str, Cluster] = {}  # the open results of `through`

    @property
    def _names(self) -> Directory:
        return self._async._names

    def _with_api[Result](self, work: Callable[[ApiClient], Awaitable[Result]]) -> Result:
        return self._run(lambda cluster: work(cluster._api))

    def _with_resource[Result](
        self, resource: str, namespace: str | None, send: Callable[[ApiClient, str, str | None], Awaitable[Result]]
    ) -> Result:
        return self._run(lambda cluster: cluster._request(resource, namespace, partial(send, cluster._api)))


def connect(data_dir: str | os.PathLike[str] | None = None, *, name: str | None = None) -> Cluster:
    """Connect to the cluster in `data_dir` or with this `name`. The default is that of the command line.

    Raises NotRunning, or ValueError if the name is invalid or both arguments are given.

    The caller needs access to the data directory.
    """
    return Cluster(select_data_dir(data_dir, name))
