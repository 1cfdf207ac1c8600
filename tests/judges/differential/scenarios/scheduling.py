"""Scenarios for the scheduler and for taint eviction, in which the node of every Pod is compared.

Kubernetes leaves ties and races to chance, so the generators avoid both:

- Each Pod ranks the Nodes with preferred node affinity. The weights are so close that they only break ties.
- CPU and memory are requested in one ratio. The balanced allocation score, which changed in 1.36, is then constant.
- Pods that stay pending are deleted before the next one is created, so that they do not compete for a freed Node.
- No two Pods have the same priority, which decides between the candidates for preemption. No priority is
  negative, because a busy kube-scheduler would starve such a Pod behind those of other scenarios.
"""

from collections.abc import Callable, Sequence
from random import Random
from typing import Any

from tests.judges.differential.scenarios.steps import (
    EXACT_PLACEMENT,
    Object,
    Step,
    create,
    delete,
    kubelet,
    node,
    patch,
    pick,
    wait,
    without_none,
)

HOSTNAME, ZONE, RACK = "kubernetes.io/hostname", "$ID/zone", "$ID/rack"
NODE_LABELS = {ZONE: ("a", "b", "c"), RACK: ("r1", "r2"), "disk": ("ssd", "hdd"), "cores": ("2", "8", "many")}
APPS = ("web", "db", "cache")
DEVICE = "example.com/device"
UNLIMITED = {"cpu": "1000", "memory": "2000Gi"}  # Pods do not change the resource scores of such a Node
DELETE_PENDING = delete("Pod", pick(index=None, where={"spec.nodeName": None}), grace=0)


def maybe(rng: Random, probability: float, value: Any) -> Any:
    return value if rng.random() < probability else None


def some(rng: Random, items: Sequence[Any], most: int, least: int = 0) -> list[Any]:
    return rng.sample(items, rng.randint(least, min(most, len(items))))


def ranked_pod(rng: Random, name: str, nodes: Sequence[str], **spec: Any) -> Object:
    """Return a Pod that prefers the Nodes in a random order."""
    preferred = [
        {"weight": 100 - rank, "preference": {"matchExpressions": [_is_in(HOSTNAME, [name])]}}
        for rank, name in enumerate(rng.sample(nodes, len(nodes)))
    ]
    affinity = spec.pop("affinity", {})
    of_nodes = affinity.get("nodeAffinity", {}) | {"preferredDuringSchedulingIgnoredDuringExecution": preferred}
    spec = {"containers": [{"name": "main", "image": "app:1"}], **without_none(spec)}
    spec["affinity"] = affinity | {"nodeAffinity": of_nodes}
    metadata = {"name": name, "labels": EXACT_PLACEMENT | {"app": rng.choice(APPS), "version": rng.choice("12")}}
    return {"kind": "Pod", "metadata": metadata, "spec": spec}


def _is_in(key: str, values: Sequence[str]) -> Object:
    return {"key": key, "operator": "In", "values": list(values)}


def _units(count: int) -> dict[str, str]:
    """Return a multiple of the amounts that the scheduler assumes for a container without requests."""
    return {"cpu": f"{100 * count}m", "memory": f"{200 * count}Mi"}


class _Story:
    """A scenario under construction. Its methods return the steps of one random change, or parts of a Pod."""

    def __init__(self, rng: Random) -> None:
        self.rng = rng
        self.nodes: list[str] = []
        self.pods: list[str] = []
        self.is_limited = self.is_tainted = False

    def run(self, spec: Callable[[], Object], changes: Sequence[Callable[[], list[Step]]]) -> list[Step]:
        """Create Nodes, and then Pods with changes in between. Pods of deleted Nodes expire, so that step is last."""
        rng = self.rng
        steps = [step for _ in range(rng.randint(2, 4)) for step in self.add_node()]
        for _ in range(rng.randint(4, 6)):
            steps += [DELETE_PENDING, self.add_pod(spec())]
            for change in rng.choices(changes, k=rng.choice((0, 0, 1, 1, 2))):
                steps += change()
        return [*steps, delete("Node", rng.choice(self.nodes))]

    def add_pod(self, spec: Object) -> Step:
        self.pods.append(f"p{len(self.pods)}")
        return create(ranked_pod(self.rng, self.pods[-1], [f"$ID-n{number}" for number in range(5)], **spec))

    def add_node(self) -> list[Step]:
        if len(self.nodes) == 5:
            return []
        rng = self.rng
        self.nodes.append(f"$ID-n{len(self.nodes)}")
        labels = {key: rng.choice(values) for key, values in NODE_LABELS.items() if rng.random() < 0.85}
        taints = self.taints() if self.is_tainted else None
        return [node(self.nodes[-1], labels, taints, self.allocatable() if self.is_limited else UNLIMITED)]

    def allocatable(self) -> dict[str, str]:
        rng = self.rng
        counts = {"pods": rng.choice(("2", "3", "110")), DEVICE: rng.choice("012"), "ephemeral-storage": "3Gi"}
        return _units(rng.choice((4, 5, 10))) | counts

    def taints(self, effects: Sequence[str] = ("NoSchedule", "NoSchedule", "PreferNoSchedule")) -> list[Object]:
        rng = self.rng
        keys = some(rng, ("team", "gpu"), rng.choice((0, 1, 2)))
        return [
            without_none({"key": key, "value": maybe(rng, 0.6, "x"), "effect": rng.choice(effects)}) for key in keys
        ]

    def tolerations(self, effects: Sequence[str] = ("NoSchedule", "PreferNoSchedule")) -> list[Object]:
        rng = self.rng
        keys = rng.choices(
            ("team", "gpu", "team", "gpu", "node.kubernetes.io/unschedulable", None), k=rng.randint(0, 3)
        )
        found = []
        for key in keys:
            match = {"operator": "Exists"} if not key or rng.random() < 0.5 else {"value": maybe(rng, 0.6, "x")}
            found.append(without_none({"key": key, "effect": maybe(rng, 0.5, rng.choice(effects)), **match}))
        return found

    def container(self, name: str) -> Object:
        rng = self.rng
        requests = _units(rng.choice((1, 1, 2, 3, 4))) if rng.random() < 0.85 else {}
        limits = without_none({DEVICE: maybe(rng, 0.15, "1"), "ephemeral-storage": maybe(rng, 0.15, "2Gi")})
        return {"name": name, "image": "app:1", "resources": {"requests": requests, "limits": limits}}

    def host_port(self) -> Object:
        rng = self.rng
        port = {"containerPort": 80, "hostPort": rng.choice((80, 80, 81)), "protocol": maybe(rng, 0.2, "UDP")}
        return without_none(port | {"hostIP": rng.choice((None, "0.0.0.0", "127.0.0.1", "127.0.0.2"))})

    def node_affinity(self) -> Object:
        def expression() -> Object:
            key = rng.choice(list(NODE_LABELS))
            operator = rng.choice(("In", "In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt"))
            if operator in ("Gt", "Lt"):
                return {"key": "cores", "operator": operator, "values": [rng.choice("248")]}
            values = some(rng, NODE_LABELS[key], 2, 1) if "In" in operator else None
            return without_none({"key": key, "operator": operator, "values": values})

        def term() -> Object:
            by_name = {
                "key": "metadata.name",
                "operator": rng.choice(("In", "NotIn")),
                "values": [rng.choice(self.nodes)],
            }
            expressions = [expression() for _ in range(rng.choice((0, 1, 1, 1, 2)))]
            return without_none({"matchExpressions": expressions or None, "matchFields": maybe(rng, 0.2, [by_name])})

        rng = self.rng
        terms = [term() for _ in range(rng.randint(1, 2))]
        return {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}}

    def pod_selection(self) -> Object:
        """Return the fields that select Pods in an affinity term or in a spread constraint."""
        rng = self.rng
        expression = _is_in("app", some(rng, APPS, 2, 1)) | {"operator": rng.choice(("In", "NotIn"))}
        selectors = ({"matchLabels": {"app": rng.choice(APPS)}}, {"matchExpressions": [expression]}, {}, None)
        selector = rng.choices((*selectors, {"matchLabels": EXACT_PLACEMENT}), (3, 4, 1, 1, 5))[0]
        keys = maybe(rng, 0.2, ["version"]) if selector is not None else None
        return without_none({"labelSelector": selector, "matchLabelKeys": keys})

    def pod_affinity(self) -> Object:
        def term() -> Object:
            found = self.pod_selection() | {"topologyKey": rng.choice((HOSTNAME, ZONE, RACK))}
            if "matchLabelKeys" in found and rng.random() < 0.5:
                found["mismatchLabelKeys"] = found.pop("matchLabelKeys")
            by_label = {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "$ID"}}}
            return (
                found | rng.choices(({}, {"namespaces": ["$ID"]}, {"namespaces": ["other"]}, by_label), (9, 1, 1, 1))[0]
            )

        rng, affinity = self.rng, {}
        for side in some(rng, ("podAffinity", "podAntiAffinity"), 2):
            if rng.random() < 0.6:
                terms = [term() for _ in range(rng.choice((1, 1, 2)))]
                affinity[side] = {"requiredDuringSchedulingIgnoredDuringExecution": terms}
            else:
                weighted = [{"weight": rng.choice((1, 2)), "podAffinityTerm": term()}]
                affinity[side] = {"preferredDuringSchedulingIgnoredDuringExecution": weighted}
        return affinity

    def spread(self) -> list[Object]:
        rng, constraints = self.rng, []
        for key in some(rng, (HOSTNAME, ZONE, RACK), 2, 1):
            is_hard = rng.random() < 0.7
            fields = {
                "topologyKey": key,
                "maxSkew": rng.choice((1, 1, 1, 2)),
                "whenUnsatisfiable": "DoNotSchedule" if is_hard else "ScheduleAnyway",
                "minDomains": maybe(rng, 0.2 * is_hard, rng.randint(2, 4)),
                # Without the Pod's node selector, the hostnames of other scenarios would be domains too.
                "nodeAffinityPolicy": maybe(rng, 0.3 * (key != HOSTNAME), "Ignore"),
                "nodeTaintsPolicy": maybe(rng, 0.3, "Honor"),
            }
            constraints.append(without_none(fields) | self.pod_selection())
        return constraints

    def relabel_node(self) -> list[Step]:
        key = self.rng.choice(list(NODE_LABELS))
        labels = {key: maybe(self.rng, 0.8, self.rng.choice(NODE_LABELS[key]))}
        return [patch("Node", self.rng.choice(self.nodes), {"metadata": {"labels": labels}})]

    def retaint_node(self) -> list[Step]:
        return [patch("Node", self.rng.choice(self.nodes), {"spec": {"taints": self.taints() or None}})]

    def cordon_node(self) -> list[Step]:
        return [patch("Node", self.rng.choice(self.nodes), {"spec": {"unschedulable": maybe(self.rng, 0.6, True)}})]

    def resize_node(self) -> list[Step]:
        amounts = self.allocatable()
        status = {"status": {"capacity": amounts, "allocatable": amounts}}
        return [patch("Node", self.rng.choice(self.nodes), status, "status")]

    def relabel_pod(self) -> list[Step]:
        return [patch("Pod", self.rng.choice(self.pods), {"metadata": {"labels": {"app": self.rng.choice(APPS)}}})]

    def end_pod(self) -> list[Step]:
        name = self.rng.choice(self.pods)
        ends = (
            [delete("Pod", name, grace=0)],
            [kubelet("succeeded", name)],
            [delete("Pod", name), kubelet("gone", name)],
        )
        return self.rng.choice(ends)

    def ungate_pod(self) -> list[Step]:
        gates = self.rng.choice((None, None, [{"name": "example.com/b"}]))
        spec = {"schedulingGates": gates} | (maybe(self.rng, 0.3, {"nodeSelector": {"disk": "ssd"}}) or {})
        return [patch("Pod", self.pods[-1], {"spec": spec})]


def resources(rng: Random) -> list[Step]:
    """Requests of all kinds of containers, Pod-level requests, extended resources, Pod limits and host ports."""

    def spec() -> Object:
        containers = [story.container(f"c{number}") for number in range(rng.choice((1, 1, 2)))]
        init = [story.container(f"i{number}") for number in range(rng.choice((0, 0, 0, 1, 2)))]
        init = [without_none(one | {"restartPolicy": maybe(rng, 0.5, "Always")}) for one in init]
        if rng.random() < 0.3:
            rng.choice(containers + init)["ports"] = [story.host_port()]
        # Kubernetes 1.34 filters by Pod-level requests but leaves them out of the scores, so such a Pod gets no choice.
        pod_level = {
            "resources": {"requests": _units(rng.choice((4, 5)))},
            "nodeSelector": {HOSTNAME: rng.choice(story.nodes)},
        }
        return {"containers": containers, "initContainers": init or None, **(maybe(rng, 0.1, pod_level) or {})}

    story = _Story(rng)
    story.is_limited = True
    return story.run(spec, (story.end_pod, story.end_pod, story.resize_node, story.add_node, story.cordon_node))


def node_selection(rng: Random) -> list[Step]:
    """Node selectors, node affinity, taints, cordons and scheduling gates, on Nodes that keep changing."""

    def spec() -> Object:
        return {
            "affinity": maybe(rng, 0.6, story.node_affinity()) or {},
            "nodeSelector": maybe(rng, 0.25, {"disk": rng.choice(NODE_LABELS["disk"])}),
            "tolerations": story.tolerations() or None,
            "schedulingGates": maybe(rng, 0.2, [{"name": "example.com/a"}, {"name": "example.com/b"}]),
        }

    story = _Story(rng)
    story.is_tainted = True
    changes = (story.relabel_node, story.retaint_node, story.cordon_node, story.add_node, story.ungate_pod)
    return story.run(spec, changes)


def pod_affinity(rng: Random) -> list[Step]:
    """Required and preferred Pod affinity and anti-affinity, while Pods and Nodes are relabelled."""
    story = _Story(rng)
    changes = (story.relabel_node, story.relabel_pod, story.end_pod, story.add_node)
    return story.run(lambda: {"affinity": story.pod_affinity()}, changes)


def spread(rng: Random) -> list[Step]:
    """Hard and soft topology spread constraints, with the policies that decide which Nodes count."""

    def spec() -> Object:
        return {
            "topologySpreadConstraints": maybe(rng, 0.85, rng.choice((shared, story.spread()))),
            "nodeSelector": maybe(rng, 0.2, {"disk": "ssd"}),
            "tolerations": story.tolerations() or None,
        }

    story = _Story(rng)
    story.is_tainted, shared = rng.random() < 0.5, story.spread()
    changes = (story.relabel_node, story.relabel_pod, story.end_pod, story.add_node, story.retaint_node)
    return story.run(spec, (*changes, story.cordon_node))


def preemption(rng: Random) -> list[Step]:
    """Pods of different priorities on few Nodes, with PodDisruptionBudgets, host ports and anti-affinity."""
    story = _Story(rng)
    story.is_limited = True
    steps = [step for _ in range(rng.randint(1, 3)) for step in story.add_node()]
    by_app = [{"matchLabels": {"app": app}} for app in some(rng, APPS, 2)]  # overlapping budgets are undefined
    for number, selector in enumerate(rng.choice((by_app, by_app, [{"matchLabels": EXACT_PLACEMENT}], [{}]))):
        budget = {"selector": selector, "minAvailable": rng.randint(0, 2)}
        steps.append(create({"kind": "PodDisruptionBudget", "metadata": {"name": f"b{number}"}, "spec": budget}))
    topology_keys = {app: rng.choice((HOSTNAME, RACK)) for app in some(rng, APPS, 2)}

    def add_pod(spec: Object) -> Step:
        """Pods of one app repel each other. One-sided anti-affinity triggers two bugs in `intended.yaml`."""
        step = story.add_pod(spec)
        pod = step["object"]
        if (app := pod["metadata"]["labels"]["app"]) in topology_keys:
            term = {"labelSelector": {"matchLabels": {"app": app}}, "topologyKey": topology_keys[app]}
            pod["spec"]["affinity"]["podAntiAffinity"] = {"requiredDuringSchedulingIgnoredDuringExecution": [term]}
        return step

    values = sorted(rng.sample(range(95, 150), rng.randint(3, 6)), key=lambda value: value + rng.randint(0, 30))
    for number, value in enumerate(values):
        policy = maybe(rng, 0.15, "Never")
        of_class = {"metadata": {"name": f"$ID-{number}"}, "value": value, "preemptionPolicy": policy}
        container = story.container("main") | {"ports": maybe(rng, 0.2, [story.host_port()])}
        container["resources"]["requests"] = _units(rng.randint(2, 5))
        spec = {"priorityClassName": f"$ID-{number}", "containers": [without_none(container)]}
        steps += [create({"kind": "PriorityClass", **without_none(of_class)}), DELETE_PENDING, add_pod(spec)]
        if number > 1 and rng.random() < 0.3:  # a Pod that must respect the nomination of the previous one
            lowest = {"kind": "PriorityClass", "metadata": {"name": f"$ID-low{number}"}, "value": 90 - number}
            steps += [create(lowest), add_pod({"priorityClassName": f"$ID-low{number}"})]
        elif rng.random() < 0.25:
            steps += rng.choice((story.add_node, story.end_pod, story.cordon_node))()
        if rng.random() < 0.85:
            steps += [kubelet("gone", pick()), kubelet("gone", pick()), kubelet("ready", story.pods[-1])]
    return steps


def taint_eviction(rng: Random) -> list[Step]:
    """NoExecute taints that come and go under Pods with unlimited, long and expired tolerations."""

    def tolerations() -> list[Object]:
        found = story.tolerations(("NoExecute", "NoExecute", "NoSchedule"))
        limited = {"effect": "NoExecute", "tolerationSeconds": rng.choice((0, -1, 3600, 3600))}
        return [one | limited if rng.random() < 0.4 else one for one in found]

    story = _Story(rng)
    steps = [step for _ in range(2) for step in story.add_node()]
    for _ in range(rng.randint(3, 5)):
        steps.append(story.add_pod({"nodeName": rng.choice(story.nodes), "tolerations": tolerations() or None}))
        if rng.random() < 0.4:
            steps.append(
                rng.choice((kubelet("succeeded", story.pods[-1]), delete("Pod", story.pods[-1]), kubelet("gone")))
            )
        # The age of a taint does not shorten a toleration.
        taints = [one | {"timeAdded": "2020-01-01T00:00:00Z"} for one in story.taints(("NoExecute",))]
        steps.append(patch("Node", rng.choice(story.nodes), {"spec": {"taints": taints or None}}))
    return steps


def _written_pod(name: str, **spec: Any) -> Step:
    return create(ranked_pod(Random(0), name, ["$ID-a", "$ID-b"], **spec))


_OVER_HOSTS = {
    "maxSkew": 1,
    "topologyKey": HOSTNAME,
    "whenUnsatisfiable": "DoNotSchedule",
    "labelSelector": {"matchLabels": EXACT_PLACEMENT},
}
_BRIEFLY = {"key": "old", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 3}

GENERATORS = {
    "resources": resources,
    "node-selection": node_selection,
    "pod-affinity": pod_affinity,
    "spread": spread,
    "preemption": preemption,
    "taint-eviction": taint_eviction,
}
WRITTEN = {
    "spread-after-node-deletion": [
        node("a"),
        node("b", taints=[{"key": "closed", "effect": "NoSchedule"}]),
        _written_pod("one", topologySpreadConstraints=[_OVER_HOSTS]),
        _written_pod("two", topologySpreadConstraints=[_OVER_HOSTS]),
        delete("Node", "$ID-b"),
    ],
    "toleration-expires": [
        node("a", taints=[{"key": "old", "effect": "NoExecute"}]),
        _written_pod("late", nodeName="$ID-a", tolerations=[_BRIEFLY]),
        wait(4),
    ],
}
