"""The HorizontalPodAutoscaler (HPA) control loop, which reads the scale target and its metrics.

Each HPA is reconciled periodically (every 15 seconds by default) and when its spec changes. Status updates do not
trigger a reconcile, because the metrics change constantly. The decision logic is imported on first use.
"""

import asyncio
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Failure, RequeueAfter
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.control_loop.relations import (
    index_by_label,
    namespace_of,
    select_by_labels,
)
from kubus.actors.controller_manager.objects.scales import ScaleReader, ScaleUnavailableError
from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.api.errors import ApiError
from kubus.api.selectors import Selector, SelectorError, parse_label_selector
from kubus.runtime import cluster_time
from kubus.runtime.clock import JumpDetector
from kubus.runtime.cluster_time import Pace
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.actors.controller_manager.autoscaling.behavior import ScalingHistory
    from kubus.actors.controller_manager.autoscaling.reconcile import MetricResult
    from kubus.api_types.autoscaling_v2 import HorizontalPodAutoscaler, MetricSpec
    from kubus.api_types.core_v1 import Pod

AUTOSCALERS = "horizontalpodautoscalers.autoscaling/v2"


class HorizontalPodAutoscalerController(Controller):
    name = component = "horizontal-pod-autoscaler"

    def register_watches(self) -> None:
        self.autoscalers = self.cache(ResourceName["HorizontalPodAutoscaler"](AUTOSCALERS))
        self.autoscalers.on_change(self._on_autoscaler_changed)
        self.pods = self.cache(ResourceName["Pod"]("pods"))
        index_by_label(self.caches, self.pods)
        self._scales = ScaleReader(self.api)
        self._histories: dict[str, ScalingHistory] = {}
        self._jumps = JumpDetector(self.clock)
        self._selectors: dict[str, Selector] = {}
        self._offsets_s: dict[str, float] = {}  # of cluster time at each HPA's last reconcile

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        autoscaler = self.autoscalers.get(key)
        if autoscaler is None:
            return []
        period_s = self.context.config.controllers.horizontal_pod_autoscaler_sync_period_s
        self._follow_clock_jump()
        self._record_skipped_recommendation(key, period_s)
        actions, is_steady = await self._reconcile_autoscaler(key, autoscaler, failure)
        return [*actions, RequeueAfter(period_s, Pace.POLL if is_steady else Pace.DEADLINE)]

    def _follow_clock_jump(self) -> None:
        if jump_s := self._jumps.take_jump_s():
            self._histories = {key: history.shifted(jump_s) for key, history in self._histories.items()}

    def _record_skipped_recommendation(self, key: str, period_s: float) -> None:
        """Repeat the last recommendation for the period that an advance of time has skipped, as windows need it."""
        if self._offsets_s.get(key, 0.0) != cluster_time.of_process().offset_s:
            self._offsets_s[key] = cluster_time.of_process().offset_s
            history, previous_s = self._histories.get(key), self.clock.wall() - period_s
            if history is not None and history.recommended and history.recommended[-1].at < previous_s - period_s:
                self._histories[key] = history.with_recommendation(history.recommended[-1].amount, previous_s)

    async def _reconcile_autoscaler(
        self, key: str, autoscaler: HorizontalPodAutoscaler, failure: Failure | None
    ) -> tuple[list[Action], bool]:
        """Return the actions, and whether the passage of time alone cannot change the decision."""
        from kubus.actors.controller_manager.autoscaling import behavior, reconcile, samples

        wanted, namespace = autoscaler["spec"]["scaleTargetRef"], namespace_of(autoscaler)
        try:
            resource, scale = await self._scales.get(
                wanted.get("apiVersion") or "v1", wanted["kind"], namespace, wanted["name"]
            )
        except (ScaleUnavailableError, ApiError) as error:
            return reconcile.report_scale_error(autoscaler, str(error), self.clock.wall()), True
        text = (scale.get("status") or {}).get("selector") or ""
        found = await self._read_metrics(autoscaler, namespace, text)
        pods = self._select_pods(key, namespace, text)
        target = reconcile.ScaleTarget(resource, scale, pods, self._conflicting_autoscalers(key, pods))
        self._follow_clock_jump()  # again, because reading the metrics takes time
        history = self._histories.get(key, behavior.ScalingHistory())
        decided = await self.decide(
            key, reconcile.reconcile, autoscaler, target, found, history, self.clock.wall(), failure
        )
        if self.autoscalers.get(key) is not None:
            self._histories[key] = decided.history
        now = self.clock.wall()
        started = (to_epoch_seconds((pod.get("status") or {}).get("startTime")) for pod in pods)
        has_new_pod = any(at_s + samples.CPU_INITIALIZATION_PERIOD_S > now for at_s in started)
        return decided.actions, not has_new_pod and decided.history.is_steady(autoscaler, now)

    async def _read_metrics(
        self, autoscaler: HorizontalPodAutoscaler, namespace: str, selector: str
    ) -> list[MetricResult]:
        """Return the value of each metric, or a MetricsUnavailableError instance for a metric that is unavailable."""
        from kubus.actors.controller_manager.autoscaling.metrics import MetricsReader, MetricsUnavailableError

        metrics = MetricsReader(self.api, self._scales.kinds)

        async def read_metric_or_error(metric: MetricSpec) -> MetricResult:
            try:
                return await metrics.read(metric, namespace, selector)
            except MetricsUnavailableError as error:
                return error

        return await asyncio.gather(*map(read_metric_or_error, autoscaler["spec"].get("metrics") or ()))

    def _select_pods(self, key: str, namespace: str, text: str) -> list[Pod]:
        try:
            selector = self._selectors[key] = parse_label_selector(text)
        except SelectorError:
            return []
        if selector.is_empty:
            return []
        return select_by_labels(self.pods, namespace, selector)

    def _conflicting_autoscalers(self, key: str, pods: list[Pod]) -> list[str]:
        """Return the keys of all HPAs that select the given Pods, or [] if at most one HPA selects them."""
        place = key.partition("/")[0]
        near = {name: one for name, one in self._selectors.items() if name.partition("/")[0] == place}
        found = [name for name, one in near.items() if any(one.matches(pod["metadata"].get("labels")) for pod in pods)]
        return sorted(found) if len(found) > 1 and key in found else []

    def _on_autoscaler_changed(
        self, key: str, old: HorizontalPodAutoscaler | None, new: HorizontalPodAutoscaler | None
    ) -> None:
        if new is None:
            self._histories.pop(key, None)
            self._selectors.pop(key, None)
            self._offsets_s.pop(key, None)
        elif old is None or old["spec"] != new["spec"]:
            self.queue.add(key)
