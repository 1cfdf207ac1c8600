"""One step of a workload."""

from dataclasses import dataclass, field
from typing import Literal

from kubus.api.meta import Object

Action = Literal["apply", "delete", "delete-pod", "drain", "count"]


@dataclass(frozen=True, slots=True)
class Step:
    """A client's action. Each step undoes what it obstructs, so every subset of a plan leaves a satisfiable spec.

    apply       Creates or updates the object with `body`. If there is an `interim` body, that applies first, for
                `duration_s`.
    delete      Deletes the object with `propagation`.
    delete-pod  Deletes one Pod of the workload.
    drain       Cordons the node of a Pod of the workload, evicts its Pods for up to `duration_s`, and uncordons it.
    count       Increments, reads and watches a counter for `duration_s`.
    """

    at_s: float  # the earliest start, from the start of the workload
    scenario: str  # the steps of one scenario run one after the other
    action: Action
    resource: str
    name: str
    namespace: str | None = "default"
    body: Object = field(default_factory=dict)
    interim: Object | None = None
    duration_s: float = 0.0
    propagation: Literal["Background", "Foreground", "Orphan"] = "Background"
    owners: tuple[tuple[str, str], ...] = ()  # resources and names, because the UIDs are known only at run time
    cpu_percent: int = 0  # of the smallest node, for each Pod; the plan does not know the nodes' capacity

    def __str__(self) -> str:
        policy = f" ({self.propagation})" if self.action == "delete" else ""
        return f"{self.at_s:.1f} s: {self.action} {self.resource}/{self.name}{policy}"
