"""A queue that serves its flows in turn, so that a flow with a long backlog does not delay the others."""

from collections import OrderedDict, deque
from collections.abc import Hashable


class RoundRobinQueue[T]:
    """A set of first-in, first-out queues, one for each flow."""

    def __init__(self) -> None:
        self._flows: OrderedDict[Hashable, deque[T]] = OrderedDict()  # the next flow first; no queue is empty

    def __bool__(self) -> bool:
        return bool(self._flows)

    def __contains__(self, flow: Hashable) -> bool:
        return flow in self._flows

    def append(self, flow: Hashable, item: T) -> None:
        items = self._flows.get(flow)
        if items is None:
            items = self._flows[flow] = deque()
        items.append(item)

    @property
    def next_flow(self) -> Hashable:
        """The flow whose turn it is. The queue must not be empty."""
        return next(iter(self._flows))

    def pop(self, flow: Hashable) -> T:
        """Remove and return the oldest item of a flow, and move the flow behind all others."""
        items = self._flows.pop(flow)
        item = items.popleft()
        if items:
            self._flows[flow] = items
        return item
