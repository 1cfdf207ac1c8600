"""Loads the user's filter and score plugins, and calls them.

Plugins get copies of whole Pods and Nodes, so a plugin that changes its arguments cannot corrupt the scheduler's cache.
An exception, an invalid result or a long blocking call ends the attempt with PluginError.
"""

import inspect
import traceback
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from numbers import Real
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np
import orjson

from kubus.actors.scheduler.cache.cache import SchedulerCache
from kubus.actors.scheduler.plugin_api import FilterPlugin, NodeState, PodState, ScorePlugin
from kubus.actors.scheduler.pod_info.pod_requests import pod_requests
from kubus.actors.scheduler.scores.normalize import MAX_SCORE
from kubus.api.objects.held_resources import held_spec
from kubus.api.scheduler_profiles import Profile
from kubus.runtime.printable import printable
from kubus.runtime.process.blocking_limit import BlockedError, call_with_blocking_limit
from kubus.runtime.process.cpu_limit import CpuLimitExceededError, call_interruptibly
from kubus.runtime.user_modules import UnloadableClassError, import_subclass

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, Pod

MAX_REASON_LENGTH = 200  # of a plugin's text in a Pod's status; a longer text is cut
MAX_REASONS = 20  # per filter, because a reason can name its node; the other nodes share one reason
BLOCKING_LIMIT_S = 2.0  # for one plugin and Pod; far below the deadlines of health checks and of the leader's Lease
_BASES: dict[str, type] = {"filter": FilterPlugin, "score": ScorePlugin}


class PluginError(Exception):
    """A custom plugin raised an exception or returned an invalid result. The message names the plugin."""


class ProfilePlugins(NamedTuple):
    """The custom plugins of one profile, by name."""

    filters: dict[str, FilterPlugin]
    scores: dict[str, ScorePlugin]


def load_plugins(profile: Profile, targets: Mapping[str, str], python_path: Sequence[str]) -> ProfilePlugins:
    """Create an instance of each custom plugin that a profile enables. Raises UnloadableClassError."""
    plugins = ProfilePlugins({}, {})
    for name, arguments in profile.custom_plugins.items():
        kind = import_subclass(targets[name], python_path, *_BASES.values())
        for point, base in _BASES.items():
            if (point, name) in profile.explicit_plugins and not issubclass(kind, base):
                raise UnloadableClassError(f"{name} is enabled at {point}, but is not a kubus.{base.__name__}")
            if inspect.iscoroutinefunction(getattr(kind, point, None)):
                raise UnloadableClassError(f"{targets[name]}.{point} must be a plain function, without `async`")
        try:
            plugin = kind(**arguments)
        except (Exception, SystemExit) as error:  # the user's class can raise anything
            raise UnloadableClassError(f"{targets[name]} can't be created: {error!r}") from error
        if isinstance(plugin, FilterPlugin) and name in profile.filters:
            plugins.filters[name] = plugin
        if isinstance(plugin, ScorePlugin) and name in profile.weights:
            plugins.scores[name] = plugin
    return plugins


class PluginSnapshot:
    """The Pods and Nodes as plugins see them. The state of a node is rebuilt only after it or its Pods have changed."""

    def __init__(self, cache: SchedulerCache) -> None:
        self.pods: dict[str, PodState] = {}
        self._cache = cache
        self._nodes: dict[str, Node] = {}
        self._states: dict[str, NodeState] = {}
        self._position = 0  # in the log of usage changes, up to which `_states` is valid

    def node_changed(self, name: str, node: Node | None) -> None:
        self._states.pop(name, None)
        if node is None:
            self._nodes.pop(name, None)
        else:
            self._nodes[name] = _copy(node)

    def pod_changed(self, key: str, pod: Pod | None) -> None:
        if placed := self._cache.get(key):
            self._states.pop(placed.node, None)
        if pod is None:
            self.pods.pop(key, None)
        else:
            requests = pod_requests(held_spec(pod) if pod["spec"].get("nodeName") else pod["spec"])
            self.pods[key] = PodState(_copy(pod), MappingProxyType(Counter(requests | {"pods": 1})))

    def node_states(self, rows: Iterable[int]) -> list[NodeState]:
        names, changes = self._cache.arrays.names, self._cache.arrays.usage_changes
        changed = changes.rows_changed_since(self._position)
        for row in range(len(names)) if changed is None else changed:
            self._states.pop(names[row], None)
        self._position = changes.position
        return [self._states.get(names[row]) or self._build_state(row) for row in rows]

    def simulated_state(self, row: int, removed: Collection[str] = (), added: Iterable[str] = ()) -> NodeState:
        """Return the state that a node would have without some of its Pods, and with some pending Pods."""
        info = self._cache.arrays.infos[row]
        keys = [pod.key for pod in self._cache.pods_on_node(info.name)]
        pods = tuple(self.pods[key] for key in (*keys, *added) if key not in removed)
        requested: Counter[str] = Counter()
        for pod in pods:
            for resource, amount in pod.requests.items():
                requested[resource] += amount
        allocatable = MappingProxyType(Counter(info.allocatable))
        return NodeState(info.name, self._nodes[info.name], pods, allocatable, MappingProxyType(requested))

    def _build_state(self, row: int) -> NodeState:
        state = self.simulated_state(row)
        self._states[state.name] = state
        return state


def _copy[ObjectT: ("Node", "Pod")](obj: ObjectT) -> ObjectT:
    copy: ObjectT = orjson.loads(orjson.dumps(obj))
    return copy


class PluginRunner:
    """Calls the custom plugins of a profile during one attempt to schedule a Pod. Its methods raise PluginError.

    `nominated` has the Pods for which each row is reserved. They may still go elsewhere, so a filter must accept the
    node both with and without them.
    """

    def __init__(
        self, plugins: ProfilePlugins, snapshot: PluginSnapshot, key: str, nominated: Mapping[int, Sequence[str]]
    ) -> None:
        self.filters, self.scores = plugins
        self._snapshot = snapshot
        self._pod = snapshot.pods[key]
        self._nominated = nominated

    def run_filter(self, name: str, rows: np.ndarray) -> tuple[np.ndarray, Counter[str]]:
        """Return whether each of the nodes passes a filter, and the number of rejected nodes for each reason."""
        return _limit_blocking(lambda: self._run_filter(name, rows))

    def _run_filter(self, name: str, rows: np.ndarray) -> tuple[np.ndarray, Counter[str]]:
        passed, counts = np.ones(len(rows), dtype=bool), Counter[str]()
        for index, (row, state) in enumerate(zip(rows.tolist(), self._snapshot.node_states(rows), strict=True)):
            if reason := self._rejection(name, row, state):
                passed[index] = False
                counts[reason if reason in counts or len(counts) < MAX_REASONS else f"node(s) failed {name}"] += 1
        return passed, counts

    def passes_filters_without(self, row: int, removed: Collection[str]) -> bool:
        """Return whether a node would pass all filters if the Pods with the keys `removed` were preempted."""
        state = self._snapshot.simulated_state(row, removed)
        # Victims are selected while the CPU limit is deferred, but a plugin that never returns must be interrupted.
        rejections = (self._rejection(name, row, state, removed) for name in self.filters)
        return not _limit_blocking(lambda: call_interruptibly(lambda: any(rejections)))

    def run_score(self, name: str, rows: np.ndarray) -> list[int]:
        return _limit_blocking(lambda: self._run_score(name, rows))

    def _run_score(self, name: str, rows: np.ndarray) -> list[int]:
        scores = []
        for state in self._snapshot.node_states(rows):
            score = self._call(name, "score", self.scores[name].score, state)
            is_number = type(score) in (int, float) or (isinstance(score, Real) and not isinstance(score, bool))
            if not is_number or not 0 <= score <= MAX_SCORE:
                raise _failure(name, "score", state, f"expected 0 to {MAX_SCORE}, got {_describe_result(score)}")
            scores.append(int(score))
        return scores

    def _rejection(self, name: str, row: int, state: NodeState, removed: Collection[str] = ()) -> str:
        reason = self._call(name, "filter", self.filters[name].filter, state)
        if reason is None and row in self._nominated:
            state = self._snapshot.simulated_state(row, removed, self._nominated[row])
            reason = self._call(name, "filter", self.filters[name].filter, state)
        if reason is None:
            return ""
        if not isinstance(reason, str) or not reason.strip():
            raise _failure(name, "filter", state, f"expected None or a reason, got {_describe_result(reason)}")
        return _reason_text(reason)

    def _call(self, name: str, point: str, method: Callable[[PodState, NodeState], Any], state: NodeState) -> Any:
        try:
            return method(self._pod, state)
        except CpuLimitExceededError as error:
            raise CpuLimitExceededError(f'{error}, and was running "{name}" {point} plugin') from error
        except BaseException as error:  # even SystemExit or CancelledError must not stop the scheduler
            raise _failure(name, point, state, _describe_exception(error)) from error


def _limit_blocking[ResultT](function: Callable[[], ResultT]) -> ResultT:
    return call_with_blocking_limit(function, BLOCKING_LIMIT_S, PluginRunner._call.__code__)


def _failure(name: str, point: str, state: NodeState, problem: str) -> PluginError:
    return PluginError(f'running "{name}" {point} plugin on node {state.name}: {problem}')


def _describe_exception(error: BaseException) -> str:
    """Return the exception and the last line that ran in the plugin's file."""
    text = (
        str(error) if type(error) is BlockedError else _reason_text(traceback.format_exception_only(error)[-1].strip())
    )
    frames = traceback.extract_tb(error.__traceback__)[1:]
    own = [frame for frame in frames if frame.filename == frames[0].filename]
    return f"{text} ({own[-1].filename.rpartition('/')[2]}:{own[-1].lineno})" if own else text


def _describe_result(value: object) -> str:
    """The `repr` of any other type is the user's code, which could fail too."""
    is_plain = value is None or type(value) in (bool, float, str) or (type(value) is int and value.bit_length() <= 64)
    return _reason_text(repr(value)) if is_plain else f"a value of type {type(value).__name__}"


def _reason_text(text: str) -> str:
    return printable(text[:MAX_REASON_LENGTH])
