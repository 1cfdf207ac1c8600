"""The controller for aggregated ClusterRoles, such as `admin`, `edit` and `view`.

A ClusterRole with an `aggregationRule` gets the rules of all ClusterRoles that match one of its selectors, ordered by
role name and without duplicates.
"""

import json
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Failure, Update
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.api.meta import is_terminating
from kubus.api.selectors import from_label_selector
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.rbac_v1 import ClusterRole, PolicyRule

CLUSTER_ROLES = ResourceName["ClusterRole"]("clusterroles.rbac.authorization.k8s.io")
_HAS_AGGREGATION_RULE_INDEX = "aggregating"


def reconcile(role: ClusterRole, others: Iterable[ClusterRole]) -> list[Action]:
    """Return the update that copies into an aggregated ClusterRole the rules of the ClusterRoles that it selects."""
    selectors = [from_label_selector(entry) for entry in role["aggregationRule"].get("clusterRoleSelectors") or ()]
    sources = [
        other
        for other in sorted(others, key=lambda found: found["metadata"]["name"])
        if other["metadata"]["name"] != role["metadata"]["name"]
        and any(selector.matches(other["metadata"].get("labels")) for selector in selectors)
    ]
    rules = _deduplicate_rules(rule for source in sources for rule in source.get("rules") or ())
    if rules == (role.get("rules") or []):
        return []
    return [Update(CLUSTER_ROLES.name, {**role, "rules": rules})]


def _deduplicate_rules(rules: Iterable[PolicyRule]) -> Sequence[PolicyRule]:
    found = {json.dumps(rule, sort_keys=True): rule for rule in rules}
    return list(found.values())


class ClusterRoleAggregationController(Controller):
    name = "clusterrole-aggregation"
    workers = 1

    def register_watches(self) -> None:
        self.roles = self.watch(CLUSTER_ROLES, self._aggregated_role_keys)
        self.caches.index(
            self.roles, _HAS_AGGREGATION_RULE_INDEX, lambda role: ("yes",) if "aggregationRule" in role else ()
        )

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        role = self.roles.get(key)
        if role is None or not role.get("aggregationRule") or is_terminating(role):
            return []
        return await self.decide(key, reconcile, role, list(self.roles.list()))

    def _aggregated_role_keys(self, key: str, old: ClusterRole | None, new: ClusterRole | None) -> set[str]:
        """Return all aggregated ClusterRoles, because a change to any ClusterRole can affect them."""
        return {role["metadata"]["name"] for role in self.roles.by_index(_HAS_AGGREGATION_RULE_INDEX, "yes")} | {key}
