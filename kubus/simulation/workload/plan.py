"""Draws a workload from a seed.

A seed runs only some of the scenarios. That keeps a run cheap, and different seeds combine different features.
"""

import random
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from kubus.api.meta import Object
from kubus.simulation.workload import manifests
from kubus.simulation.workload.manifests import controller, node_affinity, pod_template, rolling_update
from kubus.simulation.workload.step import Action, Step

SCENARIOS_PER_SEED = 4  # about 40 Pods in a run
BURST_PROBABILITY = 0.3  # that a step follows the previous one while the controllers are still reacting to that
LAST_START_FRACTION = 0.85  # of the duration, so that the effects of the last step also meet faults

DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, JOBS = "deployments.apps", "statefulsets.apps", "daemonsets.apps", "jobs.batch"
_POLICIES = ("Background", "Foreground", "Orphan")


def plan_workload(rng: random.Random, node_names: Sequence[str], duration_s: float) -> list[Step]:
    """Return steps in the order of their start. Some Pods are pinned to `node_names`, so those nodes must recover."""
    steps = [Step(0.0, "counter", "count", "configmaps", "sim-counter", duration_s=duration_s)]
    for name in rng.sample(list(SCENARIOS), SCENARIOS_PER_SEED):
        steps += plan_scenario(name, rng, node_names, duration_s)
    return sorted(steps, key=lambda step: step.at_s)


def plan_scenario(name: str, rng: random.Random, node_names: Sequence[str], duration_s: float) -> list[Step]:
    script = _Script(f"sim-{name}", rng, node_names)
    SCENARIOS[name](script)
    slot_s = duration_s * LAST_START_FRACTION / len(script.steps)
    steps: list[Step] = []
    for position, step in enumerate(script.steps):
        is_burst = steps and rng.random() < BURST_PROBABILITY
        at_s = steps[-1].at_s + min(rng.uniform(0, 0.2), slot_s) if is_burst else (position + rng.random()) * slot_s
        steps.append(replace(step, at_s=round(at_s, 3)))
    return steps


class _Script:
    """The steps of one scenario, before they get their start times."""

    def __init__(self, name: str, rng: random.Random, node_names: Sequence[str]):
        self.name, self.rng = name, rng
        self.steps: list[Step] = []
        self._node_names = node_names
        self._rules: Object = {"start-latency-ms": rng.choice((50, 400, 1500)), "stop-seconds": rng.choice((0, 1, 2))}

    def add(self, action: Action, resource: str, suffix: str = "", **fields: Any) -> None:
        self.steps.append(Step(0.0, self.name, action, resource, self.name + suffix, **fields))

    def apply(self, resource: str, body: Object, suffix: str = "", **fields: Any) -> None:
        self.add("apply", resource, suffix, body=body, **fields)

    def delete(self, resource: str, suffix: str = "", policies: Sequence[str] = _POLICIES) -> None:
        self.add("delete", resource, suffix, propagation=self.rng.choice(policies))

    def disturb(self, resource: str, suffix: str = "") -> None:
        actions: tuple[Action, ...] = ("delete-pod", "drain")
        self.add(self.rng.choice(actions), resource, suffix, duration_s=3.0)

    def template(self, version: int = 0, **spec: Any) -> Object:
        return pod_template(self.name, version, self._rules, **spec)

    def pin_to_nodes(self, count: int) -> Object:
        return node_affinity(self.rng.sample(self._node_names, min(count, len(self._node_names))))


def _rollout(script: _Script) -> None:
    """Update, roll back and scale a Deployment behind a Service. A revision that fits no node stalls the rollout."""
    rng = script.rng
    budgets = ((1, 0), (0, 1), (1, 1), (2, 0), ("25%", "25%"), ("50%", "40%"))
    strategies = [rolling_update(maxSurge=surge, maxUnavailable=unavailable) for surge, unavailable in budgets]
    fixed = {
        "strategy": rng.choice([*strategies, {"type": "Recreate"}, {"type": "Recreate"}]),
        "minReadySeconds": rng.choice((0, 0, 1)),
        "revisionHistoryLimit": rng.choice((0, 1, 10)),
    }
    version, replicas, has_stalled = 0, rng.randint(2, 4), False

    def deployment(affinity: Object | None = None) -> Object:
        return controller("Deployment", script.template(version, affinity=affinity), replicas=replicas, **fixed)

    script.apply(DEPLOYMENTS, deployment())
    script.apply("services", manifests.service(script.name, "ClusterIP"))
    for change in rng.sample(("update", "update", "update", "scale", "stall", "disturb"), 4):
        if change == "disturb":
            script.disturb(DEPLOYMENTS)
        elif change == "stall":
            script.apply(DEPLOYMENTS, deployment(), interim=deployment(node_affinity(["missing"])), duration_s=3.0)
            has_stalled = True
        else:
            version = (version + rng.randint(1, 2)) % 3 if change == "update" else version
            replicas = rng.randint(0, 5) if change == "scale" else replicas
            script.apply(DEPLOYMENTS, deployment())
    if rng.random() < 0.5:
        # Nothing would scale down the orphaned ReplicaSet of a stalled revision.
        script.delete(DEPLOYMENTS, policies=_POLICIES[:2] if has_stalled else _POLICIES)
        if rng.random() < 0.5:
            script.apply(DEPLOYMENTS, deployment())


def _stateful_set(script: _Script) -> None:
    rng = script.rng
    retention = {event: rng.choice(("Retain", "Delete")) for event in ("whenDeleted", "whenScaled")}
    fixed = {
        "podManagementPolicy": rng.choice(("OrderedReady", "OrderedReady", "Parallel")),
        "persistentVolumeClaimRetentionPolicy": retention,
        "updateStrategy": rolling_update(partition=rng.choice((0, 0, 1))),
        "volumeClaimTemplates": [manifests.claim_template()],
    }
    volumes = [manifests.ephemeral_volume()] if rng.random() < 0.3 else []
    version, replicas = 0, rng.randint(2, 3)
    for change in ("create", *rng.sample(("update", "scale", "scale", "disturb", "replace"), 3)):
        if change == "disturb":
            script.disturb(STATEFUL_SETS)
            continue
        if change == "replace":
            script.delete(STATEFUL_SETS)
        version += change == "update"
        replicas = rng.randint(0, 4) if change == "scale" else replicas
        template = script.template(version, volumes=volumes)
        script.apply(STATEFUL_SETS, controller("StatefulSet", template, replicas=replicas, **fixed))
    if rng.random() < 0.4:
        script.delete(STATEFUL_SETS)


def _daemon_set(script: _Script) -> None:
    surge = script.rng.randint(0, 1)
    strategy, affinity = rolling_update(maxSurge=surge, maxUnavailable=1 - surge), script.pin_to_nodes(3)
    for version in range(2):
        template = script.template(version, affinity=script.rng.choice((affinity, affinity, script.pin_to_nodes(3))))
        script.apply(DAEMON_SETS, controller("DaemonSet", template, updateStrategy=strategy))
        script.add("delete-pod", DAEMON_SETS)
        if script.rng.random() < 0.3:
            script.delete(DAEMON_SETS)


def _jobs(script: _Script) -> None:
    """Run Jobs that succeed and fail. Their backoff limits are low, because each failure doubles a delay of 10 s."""
    rng = script.rng
    variants: dict[str, Object] = {
        "-plain": {"backoffLimit": 2, "podReplacementPolicy": rng.choice(("Failed", "TerminatingOrFailed"))},
        "-indexed": {"backoffLimit": 2, "completionMode": "Indexed"},
        "-failing": {"backoffLimit": rng.randint(0, 2)},
        "-failing-indexes": {"backoffLimitPerIndex": rng.randint(0, 1), "completionMode": "Indexed"},
    }
    for suffix in rng.sample(list(variants), 3):
        rules: Object = {"run-seconds": rng.randint(1, 4), "exit-code": int("failing" in suffix)}
        template = pod_template(script.name + suffix, rules=rules)
        spec = {"completions": rng.randint(2, 4), "parallelism": rng.randint(2, 3), **variants[suffix]}
        job = manifests.job(template, **spec)
        script.apply(JOBS, job, suffix)
        match rng.choice(("disturb", "suspend", "delete", "leave")):
            case "disturb":
                script.disturb(JOBS, suffix)
            case "suspend":
                script.apply(JOBS, job, suffix, interim=manifests.job(template, **spec, suspend=True), duration_s=2.0)
            case "delete":
                script.delete(JOBS, suffix)
                if rng.random() < 0.5:
                    script.apply(JOBS, job, suffix)


def _drains(script: _Script) -> None:
    """Drain nodes that have several Pods of one PodDisruptionBudget, so that evictions compete for it."""
    limits: list[Object] = [{"minAvailable": 3}, {"minAvailable": "50%"}, {"maxUnavailable": 1}]
    script.apply("poddisruptionbudgets.policy", manifests.disruption_budget(script.name, script.rng.choice(limits)))
    script.apply(DEPLOYMENTS, controller("Deployment", script.template(affinity=script.pin_to_nodes(2)), replicas=4))
    for _ in range(3):
        script.add("drain", DEPLOYMENTS, duration_s=5.0)


def _pressure(script: _Script) -> None:
    """Ask for more Pods than a node holds, and preempt some of them."""
    affinity = script.pin_to_nodes(1)
    fitting, excessive = (controller("Deployment", script.template(affinity=affinity), replicas=n) for n in (2, 5))
    urgent = pod_template(
        f"{script.name}-urgent", 0, {"run-seconds": 2}, affinity=affinity, priorityClassName="system-cluster-critical"
    )
    script.apply(DEPLOYMENTS, fitting, interim=excessive, duration_s=4.0, cpu_percent=28)
    script.apply(JOBS, manifests.job(urgent, completions=2, parallelism=2, backoffLimit=1), "-urgent", cpu_percent=28)
    script.apply(DEPLOYMENTS, fitting, interim=excessive, duration_s=4.0, cpu_percent=28)


def _services(script: _Script) -> None:
    """Allocate and release cluster IPs and node ports."""
    script.apply(DEPLOYMENTS, controller("Deployment", script.template(), replicas=2))
    for _ in range(8):
        suffix, service_type = f"-{script.rng.randrange(3)}", script.rng.choice(("ClusterIP", "NodePort", "NodePort"))
        script.apply("services", manifests.service(script.name, service_type), suffix)
        if script.rng.random() < 0.3:
            script.delete("services", suffix, _POLICIES[:2])
    script.add("delete-pod", DEPLOYMENTS)


def _owners(script: _Script) -> None:
    """Delete the roots of graphs in which one dependent has two owners. Each kind has its own watch, which can lag."""
    graph = {"a": (), "child": ("a",), "grandchild": ("child",), "b": (), "shared": ("a", "b")}
    for prefix in ("-1-", "-2-", "-3-"):
        resources = {name: script.rng.choice(list(manifests.PLAIN_KINDS)) for name in graph}
        for name, owners in graph.items():
            body = manifests.plain_object(resources[name], is_dependent=bool(owners))
            references = tuple((resources[owner], script.name + prefix + owner) for owner in owners)
            script.apply(resources[name], body, prefix + name, owners=references)
        for name in script.rng.sample(("a", "b"), 2):
            script.delete(resources[name], prefix + name)


def _namespace(script: _Script) -> None:
    """Delete a namespace while its controllers replace the Pods."""
    claims = [manifests.claim_template()]
    contents = {
        DEPLOYMENTS: controller("Deployment", pod_template("web"), replicas=2),
        STATEFUL_SETS: controller("StatefulSet", script.template(), replicas=1, volumeClaimTemplates=claims),
        JOBS: manifests.job(pod_template("batch", rules={"run-seconds": 5}), completions=2, backoffLimit=1),
        "services": manifests.service("web", "NodePort"),
    }
    for resource in script.rng.sample(list(contents), 3):
        script.apply(resource, contents[resource], namespace=script.name)
    script.add("delete", "namespaces", namespace=None)


SCENARIOS = {
    "rollout": _rollout,
    "stateful": _stateful_set,
    "daemon": _daemon_set,
    "job": _jobs,
    "drain": _drains,
    "pressure": _pressure,
    "service": _services,
    "owner": _owners,
    "namespace": _namespace,
}
