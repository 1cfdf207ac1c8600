"""The informers for NetworkPolicy enforcement. Pods and Namespaces are watched only while a policy exists.

Only the Pod fields that policies use are cached, so other changes cause no work. Slow rendering runs in a thread with
exclusive access to the indexes. Updates that arrive meanwhile are queued in order. Its time and memory grow
with the number of rules multiplied by the number of Pods, although rules with the same ports are merged.
"""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import partial
from itertools import repeat
from typing import Any

from kubus.actors.proxy.messages import IsolateRequest
from kubus.actors.proxy.nftables.family import IpFamily
from kubus.actors.proxy.nftables.model import Ruleset
from kubus.actors.proxy.policies.index import PolicyIndex
from kubus.actors.proxy.policies.pod import BuiltinDns, parse_pod
from kubus.actors.proxy.policies.policy import parse_policy
from kubus.actors.proxy.policies.starting import StartingPod, StartingPods
from kubus.api.client import ApiClient
from kubus.api.meta import Object, key_of
from kubus.api.objects.pods import MIRROR_ANNOTATION, is_terminal, pod_ips
from kubus.bus import Context
from kubus.bus.record import Empty
from kubus.runtime.informer import Informer, Transform, TransformingListerWatcher
from kubus.runtime.offload import is_large_data, run_in_thread_if

IndexUpdateMethod = Callable[[PolicyIndex, str, Any], None]


class NetworkPolicies:
    def __init__(
        self,
        api: ApiClient,
        nodes: Collection[str],
        families: Mapping[IpFamily, BuiltinDns | None],
        starting: StartingPods,
        log: Any,
        changed: Callable[[], None],
    ) -> None:
        """Prepare to enforce policies for the local `nodes`. `changed` is called when there may be rules to write.

        `families` maps each IP family to its DNS server, if there is one.
        """
        self._api, self._log, self._changed = api, log, changed
        self._families = families
        self._indexes = [PolicyIndex(nodes, family, dns) for family, dns in families.items()]
        self._pending: list[Callable[[], None]] = []  # index updates that are not yet applied
        self._pending_is_large = self._is_rendering = False
        self._policies = self._create_informer(
            "networkpolicies.networking.k8s.io", self._trim_policy, is_expensive=True
        )
        self._policies.on_change(self._on_policy)
        self._has_policies, self._has_no_policies = asyncio.Event(), asyncio.Event()
        self._has_synced_pods = False
        self._complete = asyncio.Event()
        self._starting = starting
        self._revision, self._has_newer_policy = 0, asyncio.Event()  # of the newest policy that was received
        self._waiting: list[asyncio.Future[None]] = []  # `wait_for_pod_rules` calls that wait for rendering
        self._rendered: list[asyncio.Future[None]] = []

    def __len__(self) -> int:
        return len(self._policies)

    @property
    def is_written(self) -> bool:
        """Whether all known policies and Pods have been rendered into the ruleset."""
        return self._has_synced and not (self._has_changed or self._pending or self._is_rendering)

    @property
    def _has_changed(self) -> bool:
        return any(index.has_changed for index in self._indexes)

    @property
    def _has_synced(self) -> bool:
        return self._policies.has_synced and (self._has_synced_pods or not self._policies)

    async def wait_until_synced(self) -> None:
        """Wait until all policies, and the Pods that they can refer to, have been listed."""
        await self._complete.wait()

    async def render(self, rulesets: Sequence[Ruleset]) -> None:
        """Render the changed policies into each IP family's ruleset. Nothing is rendered until all Pods are listed."""
        if not self._has_synced:
            return
        waiting, self._waiting = self._waiting, []
        updates, self._pending = self._pending, []
        is_long = self._pending_is_large or any(index.is_render_expensive for index in self._indexes)
        self._pending_is_large = False
        self._is_rendering = True
        await run_in_thread_if(is_long, self._render, updates, rulesets)
        self._is_rendering = False
        self._apply_pending_updates()
        self._rendered += [future for future in waiting if not future.done()]  # skip cancelled callers

    def _render(self, updates: Iterable[Callable[[], None]], rulesets: Iterable[Ruleset]) -> None:
        for update in updates:
            update()
        for index, ruleset in zip(self._indexes, rulesets, strict=True):
            index.render(ruleset)

    def on_rules_written(self) -> None:
        """Record that the rendered rules are in the kernel, and wake the callers that wait for them."""
        rendered, self._rendered = self._rendered, []
        for future in rendered:
            if not future.done():
                future.set_result(None)

    async def wait_for_pod_rules(self, request: IsolateRequest, context: Context) -> Empty:
        """Wait until the policy rules for a starting Pod are in the kernel."""
        await self._complete.wait()
        while self._revision < request.policy_revision:
            self._has_newer_policy.clear()
            await self._has_newer_policy.wait()
        metadata = request.pod["metadata"]
        key = f"{metadata['namespace']}/{metadata['name']}"
        pods = [parse_pod(request.pod, family) for family in self._families]
        if not self._policies or not any(pods):
            return Empty()
        self._starting.by_key[key] = StartingPod(metadata["uid"], pod_ips(request.pod))
        self._update_indexes(PolicyIndex.put_pod, key, pods)
        if self._pending or any(index.is_pod_isolated(key) for index in self._indexes):
            self._update_file(partial(self._starting.save, key))
            self._waiting.append(future := asyncio.get_running_loop().create_future())
            await future
        return Empty()

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self._policies.run())
            await self._policies.synced()
            while True:
                if not self._policies:
                    self._mark_synced(())
                await self._has_policies.wait()
                await self._watch_pods_and_namespaces()

    async def _watch_pods_and_namespaces(self) -> None:
        pods = self._create_informer("pods", self._trim_pod, "spec.nodeName!=")
        namespaces = self._create_informer("namespaces", self._trim_namespace)
        pods.on_change(self._on_pod)
        namespaces.on_change(
            lambda key, old, new: self._update_indexes(PolicyIndex.put_namespace, key, _values_by_ip_family(new))
        )
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(informer.run()) for informer in (pods, namespaces)]
            await pods.synced()
            await namespaces.synced()
            self._has_synced_pods = True
            self._mark_synced(pods.keys())
            await self._has_no_policies.wait()
            for task in tasks:
                task.cancel()
        self._has_synced_pods = False
        for key in {*pods.keys(), *self._starting.by_key}:
            self._update_indexes(PolicyIndex.put_pod, key, None)
        for key in list(namespaces.keys()):
            self._update_indexes(PolicyIndex.put_namespace, key, None)
        self._forget_starting(self._starting.by_key)

    def _forget_starting(self, keys: Iterable[str]) -> None:
        self._update_file(partial(self._starting.forget, keys))

    def _update_file(self, change: Callable[[], None]) -> None:
        """The rules do not need the file, so a full disk must not keep Pods from starting."""
        try:
            change()
        except OSError as error:
            self._log.warning("could not save the addresses of starting Pods", error=str(error))

    def _mark_synced(self, pods: Iterable[str]) -> None:
        if not self._complete.is_set():
            self._forget_starting(self._starting.by_key.keys() - pods)  # deleted while no proxy ran
        self._complete.set()
        self._changed()

    def _on_policy(self, key: str, old: Object | None, new: Object | None) -> None:
        self._pending_is_large |= any(each is not None and each["is_large"] for each in (old, new))
        self._update_indexes(PolicyIndex.put_policy, key, _values_by_ip_family(new))
        self._revision = max(self._revision, new["revision"] if new else 0)
        self._has_newer_policy.set()
        for event, is_so in ((self._has_policies, bool(self._policies)), (self._has_no_policies, not self._policies)):
            if is_so:
                event.set()
            else:
                event.clear()

    def _on_pod(self, key: str, old: Object | None, new: Object | None) -> None:
        """Handle a Pod watch event. Until a new Pod's status has an IP, use the IP that the kubelet sent directly."""
        if (starting := self._starting.by_key.get(key)) is not None:
            if new is None and old is not None and starting.uid not in old["uids"]:
                return  # an earlier Pod with the same name
            if new is None or starting.uid not in new["uids"] or new["has_started"]:
                self._forget_starting([key])
            elif not any(new["values"]):
                return  # read before the kubelet's request
        self._update_indexes(PolicyIndex.put_pod, key, _values_by_ip_family(new))

    def _update_indexes(self, put: IndexUpdateMethod, key: str, values: Sequence[Any] | None) -> None:
        """Apply a change to the policy index of each IP family, or queue it if rendering happens in a thread."""
        for index, value in zip(self._indexes, values or repeat(None), strict=False):
            self._pending.append(partial(put, index, key, value))
        self._apply_pending_updates()
        if self._pending or self._has_changed:
            self._changed()

    def _apply_pending_updates(self) -> None:
        if not (self._is_rendering or self._pending_is_large):
            updates, self._pending = self._pending, []
            for update in updates:
                update()

    def _trim_policy(self, policy: Object) -> Object:
        values = [parse_policy(policy, family, dns) for family, dns in self._families.items()]
        revision = int(policy["metadata"].get("resourceVersion") or 0)
        return {"values": values, "is_large": is_large_data(policy), "revision": revision}

    def _trim_namespace(self, namespace: Object) -> Object:
        return {"values": [namespace["metadata"].get("labels") or {}] * len(self._families)}

    def _trim_pod(self, pod: Object) -> Object:
        """Return the Pod fields that policies use, including the config hash that identifies a static Pod."""
        metadata = pod["metadata"]
        uids = (metadata["uid"], (metadata.get("annotations") or {}).get(MIRROR_ANNOTATION))
        has_started = bool(pod_ips(pod)) or is_terminal(pod)
        starting = self._starting.by_key.get(key_of(pod))
        if starting is not None and starting.uid in uids and not has_started:
            pod = pod | {"status": {"podIPs": [{"ip": ip} for ip in starting.ips]}}
        values = [parse_pod(pod, family) for family in self._families]
        return {"uids": uids, "has_started": has_started, "values": values}

    def _create_informer(
        self, resource: str, transform: Transform, fields: str = "", is_expensive: bool = False
    ) -> Informer:
        source = TransformingListerWatcher(
            self._api.source(resource, field_selector=fields), transform, is_expensive=is_expensive
        )
        return Informer(source, name=resource.partition(".")[0], log=self._log)


def _values_by_ip_family(found: Object | None) -> list[Any] | None:
    return None if found is None else found["values"]
