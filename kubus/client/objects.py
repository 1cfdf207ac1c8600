"""The methods of `AsyncCluster` that read, write and wait for objects."""

import warnings
from collections import deque
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Literal, cast, overload

from kubus.api.client import ApiClient
from kubus.api.client.api_client import Propagation
from kubus.api.client.paths import object_path, path_segment
from kubus.bus.blocking import has_running_loop
from kubus.client import deferred
from kubus.client.api import QueueingApiClient, warn_caller
from kubus.client.resource_names import names_object, request_resource
from kubus.cluster.client.connection import AsyncConnection, operation
from kubus.cluster.client.targets import OMITTED, Omitted, Target, check_namespace, parse_target, resource_of, target_of
from kubus.cluster.client.time_limits import requests_within
from kubus.errors import KubusTimeoutError
from kubus.runtime.objects import Object, ReadOnlyObject, ResourceName
from kubus.unchecked import must_be_awaited

if TYPE_CHECKING:
    from kubus.client.watch import Watch
    from kubus.cluster.client.manifests import Manifest
    from kubus.diagnosis.model import Diagnosis
    from kubus.verdict import Verdict

DEFAULT_WAIT_TIMEOUT_S = 60.0
MAX_VERDICTS = 1000  # a long-running script forgets the earlier ones

Patch = ReadOnlyObject | Sequence[ReadOnlyObject]


class WaitError(AssertionError, KubusTimeoutError):
    """`wait` has timed out, or its Job or Pod has failed. `verdict` has the causes and the subject's last output.

    `object_yaml` is the object's last state, and `diagnoses` has a `Diagnosis` for each object that does not work.
    A successful wait is reported to the Python logger `kubus` instead.
    """

    verdict: Verdict
    diagnoses: tuple[Diagnosis, ...] = ()  # of the awaited objects that do not work
    object_yaml: str = ""  # the last state of the awaited object, without the values of Secrets


class ObjectMethods(AsyncConnection):
    def __init__(self, data_dir: Path) -> None:
        super().__init__(data_dir)
        self.verdicts: deque[Verdict] = deque(maxlen=MAX_VERDICTS)
        self._only_apiservers: list[str] = []  # if set, requests go to no others

    @operation
    async def apply(
        self, manifest: Manifest, namespace: str | None = None, *, timeout_s: float | None = None
    ) -> list[Object]:
        """Apply the objects of a manifest, and return them.

        Conflicting fields are taken over, as with `kubectl apply --server-side --force-conflicts`. Raises ValueError
        before any change if an object names another namespace than `namespace`.

        Args:
            manifest: A file, a directory, a multi-line YAML string, an object or a list of objects.
            namespace: The namespace of all objects. Without it, each is in its own namespace, or else in `default`.
            timeout_s: The time limit of the whole call, in seconds.
        """
        objects = deferred.manifests.parse_manifest(manifest, warnings.warn)
        if namespace is not None:
            path_segment("namespace", namespace)
            for obj in objects:
                check_namespace(obj, namespace)
                obj["metadata"] = {**obj["metadata"], "namespace": namespace}
        return [await deferred.manifests.apply_object(self._user_api, obj) for obj in objects]

    @operation
    async def create[ObjectT: ReadOnlyObject = Object](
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
        if isinstance(resource, Mapping) and obj is OMITTED:
            obj, resource = resource, resource_of(resource)
        if not isinstance(obj, Mapping):
            raise TypeError("expected create(object) or create(resource, object)")
        body, namespace = obj, namespace or (obj.get("metadata") or {}).get("namespace") or "default"
        created = await self._request(
            str(resource), namespace, lambda served, scope: self._user_api.create(served, body, scope or "")
        )
        return cast(ObjectT, created)

    @operation
    async def get[ObjectT: ReadOnlyObject = Object](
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
        resource, name, namespace = parse_target(resource, name, namespace)
        return await self._request(resource, namespace, lambda served, scope: self._user_api.get(served, name, scope))

    @operation
    async def objects[ObjectT: ReadOnlyObject = Object](
        self,
        resource: ResourceName[ObjectT] | str,
        namespace: str | None = None,
        *,
        label_selector: str = "",
        field_selector: str = "",
        timeout_s: float | None = None,
    ) -> list[ObjectT]:
        """List the objects of a resource.

        Args:
            resource: A resource, such as "pods" or "deployments.apps".
            namespace: The namespace to list. None and "" list all namespaces.
            label_selector: Selects objects by their labels, as in "app=web,tier=db".
            field_selector: Selects objects by their fields, as in "status.phase=Running".
            timeout_s: The time limit of the whole call, in seconds.
        """
        send = partial(self._user_api.list, label_selector=label_selector, field_selector=field_selector)
        return [*(await self._request(str(resource), namespace or None, send))["items"]]

    @operation
    async def update[ObjectT: ReadOnlyObject = Object](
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
        if isinstance(name, Mapping):
            target = target_of(str(resource), name, namespace)
        else:
            target = parse_target(resource, name, namespace)
        body = name if isinstance(name, Mapping) else resource
        if change is None and not isinstance(body, Mapping):
            raise TypeError("update needs the changed object, or a function as `change`")

        def send(served: str, scope: str | None) -> Awaitable[ObjectT]:
            api, path = self._user_api, object_path(served, scope, target.name, subresource)
            return (
                deferred.updates.replace_object(api, path, cast(ObjectT, body))
                if change is None
                else deferred.updates.change_object(api, path, change)
            )

        return await self._request(target.resource, target.namespace, send)

    @operation
    async def patch[ObjectT: ReadOnlyObject = Object](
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
        if kind not in ("json", "merge", "strategic"):
            raise ValueError(f"kind must be json, merge or strategic, not {kind!r}")
        if patch is OMITTED:
            if isinstance(name, str | Omitted):
                raise TypeError("the patch is missing")
            name, patch = OMITTED, name
        target = parse_target(resource, cast(str | Omitted, name), namespace)

        def send(served: str, scope: str | None) -> Awaitable[ObjectT]:
            return self._user_api.patch(served, target.name, patch, scope, subresource=subresource, kind=kind)

        return await self._request(target.resource, target.namespace, send)

    @operation
    async def delete[ObjectT: ReadOnlyObject](
        self,
        resource: ResourceName[ObjectT] | Manifest,
        name: str | Omitted = OMITTED,
        namespace: str | None = "default",
        *,
        propagation: Propagation | None = None,
        grace_period_s: int | None = None,
        uid: str | None = None,
        resource_version: str | None = None,
        timeout_s: float | None = None,
    ) -> None:
        """Delete an object, or all those of a manifest, without waiting until they are gone.

        Without `propagation`, the resource's default applies, which for a Job keeps its Pods and causes a warning.

        A manifest's objects are deleted in reverse order. If a deletion fails, the others continue, and the first
        ApiError is raised at the end. A string that is both a "KIND/NAME" and an existing path raises ValueError.

        Args:
            resource: An object, a "KIND/NAME", a resource, or a manifest as for `apply`. A directory must be a `Path`.
            name: The object's name, if the first argument is only a resource.
            namespace: The object's namespace, unless you pass an object that has one.
            propagation: How its dependents are deleted: "Background", "Foreground" or "Orphan".
            grace_period_s: The seconds that a Pod gets to stop, instead of those in its spec.
            uid: Delete the object only if it has this UID.
            resource_version: Delete the object only if it has this resourceVersion.
            timeout_s: The time limit of the whole call, in seconds.
        """
        send = partial(
            self._user_api.delete,
            propagation=propagation,
            grace_period_s=grace_period_s,
            uid=uid,
            resource_version=resource_version,
        )

        def delete(target: Target) -> Awaitable[Object]:
            return self._request(
                target.resource, target.namespace, lambda served, scope: send(served, target.name, scope)
            )

        targets = await deferred.deletions.manifest_targets(self._api, resource, namespace) if name is OMITTED else None
        if targets is None:
            await delete(parse_target(cast(str | ReadOnlyObject, resource), name, namespace))
        elif uid is None and resource_version is None:
            await deferred.deletions.delete_all(targets, delete)
        else:
            raise TypeError("uid and resource_version apply to one object, and not to a manifest")

    def watch[ObjectT: ReadOnlyObject = Object](
        self,
        resource: ResourceName[ObjectT] | str | ObjectT,
        namespace: str | None = None,
        *,
        label_selector: str = "",
        field_selector: str = "",
        timeout_s: float | None = None,
    ) -> Watch[ObjectT]:
        """Yield an ADDED event for each object that exists at this call, and then every change.

        The watch resumes after a failover. Raises TimeoutError after `timeout_s`, and ApiError or BusError if it cannot
        resume. In the asyncio form, it starts before the later calls of this client; await it if another client acts.

        If the watch cannot start, the blocking call raises the error.

        In "widgets/v1", the second part is read as a version and not as a name.

        Args:
            resource: An object, a "KIND/NAME", or a resource such as "pods".
            namespace: The namespace to watch. By default, a resource is watched in all namespaces.
            label_selector: Selects objects by their labels, as in "app=web,tier=db".
            field_selector: Selects objects by their fields, as in "status.phase=Running".
            timeout_s: The seconds after which the watch raises TimeoutError. By default, it never ends.
        """
        self._check_process()
        name = None
        if isinstance(resource, Mapping):
            resource, name, namespace = parse_target(resource, OMITTED, "default" if namespace is None else namespace)
        watch = deferred.watch.Watch[ObjectT](
            self._user_api, str(resource), namespace, label_selector, field_selector, timeout_s, name=name
        )
        if has_running_loop():
            self._starting.add(watch.listing)
            watch.listing.add_done_callback(self._starting.discard)
        return watch

    @overload
    async def wait(self, target: float | None = None, *, timeout_s: float | None = None) -> None: ...
    @overload
    async def wait[ObjectT: ReadOnlyObject = Object](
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
    async def wait[ObjectT: ReadOnlyObject](
        self,
        target: list[ObjectT],
        *,
        condition: str | Callable[[ObjectT], object] | None = None,
        namespace: str | None = ...,
        deleted: bool = False,
        exists: bool = False,
        timeout_s: float | None = None,
    ) -> list[ObjectT]: ...
    @must_be_awaited
    async def wait[ObjectT: ReadOnlyObject = Object](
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
        actors = partial(deferred.failure_report.describe_custom_actors, self._actor_client, self._names, self.data_dir)
        waiter = deferred.wait_loop.Waiter(self._api, actors, self.verdicts.append)
        limit_s = DEFAULT_WAIT_TIMEOUT_S if timeout_s is None else timeout_s
        await self._begin_call()
        if isinstance(target, str) and "/" in target:
            with requests_within(max(min(limit_s, deferred.wait_loop.MAX_CHECK_S), deferred.wait_loop.MIN_CHECK_S)):
                is_object = name is None or await names_object(self._api, target)
            if is_object and name is not None:
                if condition is not None or (type(name) is str and not name[:1].isupper()):  # it could be a namespace
                    raise TypeError(f"{target!r} already has a name; pass {name!r} as condition=... or namespace=...")
                condition = name
            if is_object:
                target, name, _ = parse_target(target, OMITTED, namespace)
        if exists:
            if condition is not None or deleted:
                raise ValueError("pass only one of a condition, exists=True and deleted=True")
            condition = deferred.waiting.merely_exists
        if isinstance(target, list):
            if name is not None:
                raise TypeError("objects have their own names; pass the condition as condition=...")
            each_found = await waiter.wait_for_each(target, condition, namespace, deleted=deleted, limit_s=limit_s)
            return cast(list[ObjectT], each_found)
        untyped = str(target) if isinstance(target, ResourceName) else target
        found = await waiter.wait(untyped, name, condition, namespace=namespace, deleted=deleted, limit_s=limit_s)
        return cast(ObjectT | None, found)

    @cached_property
    def _api(self) -> ApiClient:
        return self._create_api_client()

    @cached_property
    def _user_api(self) -> ApiClient:
        """The client for the requests that the user has asked for. Those for a report or a poll issue no warnings."""
        api = self._create_api_client()
        api.on_warning = warn_caller
        return api

    def _create_api_client(self) -> ApiClient:
        names = self._names
        endpoints = list(map(names.work, self._only_apiservers or ())) or names.work_of_role("apiserver")
        return QueueingApiClient(self._actor_client, endpoints, self._explain)

    async def _request[Result](
        self, resource: str, namespace: str | None, send: Callable[[str, str | None], Awaitable[Result]]
    ) -> Result:
        return await request_resource(self._api, resource, namespace, send)
