"""The public classes of custom scheduler plugins, which `kubus` exports.

The scheduler calls a plugin for every Pod and node, and caches no result. A plugin may therefore read any field and
keep state. It must not block, because it runs on the scheduler's event loop.
"""

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, Pod


@dataclass(frozen=True, slots=True)
class PodState:
    """A Pod and its effective resource requests. Amounts are as in `NodeState`.

    `pod` is the typed object, and `requests` has the amounts.
    """

    pod: Pod
    requests: Mapping[str, int]


@dataclass(frozen=True, slots=True)
class NodeState:
    """A node with the Pods that are bound to it or are being bound. It does not include the Pod to be scheduled.

    Amounts are integers by resource name: millicores of `cpu`, bytes of `memory`, the number of `pods`, and so on. Any
    other name yields 0.

    `name` is the node's name, `node` its object, and `pods` its Pods. `allocatable` and `requested` are amounts.
    """

    name: str
    node: Node
    pods: Sequence[PodState]
    allocatable: Mapping[str, int]
    requested: Mapping[str, int]


class FilterPlugin(ABC):
    """A rule that keeps Pods off nodes. List the class in `scheduler.plugins` in the config.

    The scheduler creates one instance for each profile, with the `args` of the plugin's `pluginConfig` as keyword
    arguments. It caches no result. A class can extend both `FilterPlugin` and `ScorePlugin`.
    """

    @abstractmethod
    def filter(self, pod: PodState, node: NodeState) -> str | None:
        """Return None if `pod` may run on `node`, or else the reason, such as "node(s) had no GPU".

        It is called for the nodes that pass the built-in filters, and in preemption with possible victims removed.

        If Pods are nominated to the node, it must pass both with and without them.
        """


class ScorePlugin(ABC):
    """A preference among the nodes that pass all filters. List the class in `scheduler.plugins` in the config."""

    @abstractmethod
    def score(self, pod: PodState, node: NodeState) -> float:
        """Rate `node` for `pod` from 0 to 100, which is rounded down. The highest weighted sum of all scores wins."""
