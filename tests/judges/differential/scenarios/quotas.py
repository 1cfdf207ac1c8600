"""Scenarios for ResourceQuotas and LimitRanges, which compare the verdict on each write and the usage after it."""

from collections.abc import Callable
from random import Random

from tests.judges.differential.scenarios.scheduling import DEVICE, HOSTNAME, UNLIMITED, maybe, some
from tests.judges.differential.scenarios.steps import (
    Object,
    Step,
    create,
    delete,
    kubelet,
    node,
    patch,
    uncompared,
    without_none,
)

CLAIM = "PersistentVolumeClaim"
COUNTS = ("0", "1", "2", "3", "9")
CPUS, MEMORIES, SIZES = (
    ("100m", "250m", "500m", "1"),
    ("64Mi", "256Mi", "512Mi", "1Gi"),
    ("1Gi", "1536Mi", "2Gi", "5Gi"),
)
COMPUTE = {
    **dict.fromkeys(("cpu", "requests.cpu", "limits.cpu"), ("1", "1500m", "4")),
    **dict.fromkeys(("memory", "requests.memory", "limits.memory"), ("1Gi", "2Gi", "4Gi")),
}
OF_PODS = {
    **dict.fromkeys(("pods", "count/pods", f"requests.{DEVICE}"), COUNTS),
    **dict.fromkeys(("ephemeral-storage", "requests.ephemeral-storage", "limits.ephemeral-storage"), SIZES),
    **dict.fromkeys(("hugepages-2Mi", "requests.hugepages-2Mi"), ("2Mi", "8Mi")),
}
OF_CLAIMS = {
    **dict.fromkeys(("persistentvolumeclaims", "$ID-a.storageclass.storage.k8s.io/persistentvolumeclaims"), COUNTS),
    **dict.fromkeys(("requests.storage", "$ID-a.storageclass.storage.k8s.io/requests.storage"), SIZES),
}
OF_OTHERS = {
    **dict.fromkeys(("services", "services.nodeports", "services.loadbalancers", "count/services"), COUNTS),
    **dict.fromkeys(("resourcequotas", "count/resourceclaims.resource.k8s.io", "count/limitranges"), COUNTS),
    **dict.fromkeys(("secrets", "count/secrets", "count/widgets.example.com"), COUNTS),
    **dict.fromkeys((f"{name}.deviceclass.resource.k8s.io/devices" for name in ("gpu", "nic")), ("1", "4", "40")),
}


def _hard(rng: Random, names: dict[str, tuple[str, ...]], most: int) -> dict[str, str]:
    return {name: rng.choice(names[name]) for name in some(rng, list(names), most, 1)}


def _quota(name: str, **spec: object) -> Step:
    return create({"kind": "ResourceQuota", "metadata": {"name": name}, "spec": spec})


def _pod_quota(rng: Random, name: str) -> Step:
    scopes = (
        "Terminating",
        "NotTerminating",
        "BestEffort",
        "NotBestEffort",
        "CrossNamespacePodAffinity",
        "PriorityClass",
    )
    scopes = some(rng, scopes, rng.choice((0, 1, 1, 2)), 0)
    allowed = {"pods": COUNTS} if "BestEffort" in scopes else COMPUTE | ({"pods": COUNTS} if scopes else OF_PODS)
    if not scopes or rng.random() < 0.4:
        return _quota(name, hard=_hard(rng, allowed, 4), scopes=scopes)
    expressions = [{"scopeName": scope, "operator": "Exists"} for scope in scopes]
    if "PriorityClass" in scopes:
        expressions[scopes.index("PriorityClass")] |= _class_requirement(rng)
    return _quota(name, hard=_hard(rng, allowed, 4), scopeSelector={"matchExpressions": expressions})


def _class_requirement(rng: Random) -> Object:
    operator = rng.choice(("In", "NotIn", "Exists", "DoesNotExist"))
    return without_none({"operator": operator, "values": ["$ID-a"] if "In" in operator else None})


def _resources(rng: Random) -> Object:
    """Return requests and limits that are valid by themselves, and often incomplete."""
    found: Object = {"requests": {}, "limits": {}}
    for name, amounts in (("cpu", CPUS), ("memory", MEMORIES)):
        low, high = sorted(rng.choices(range(len(amounts)), k=2))
        found["requests"] |= without_none({name: maybe(rng, 0.8, amounts[low])})
        found["limits"] |= without_none({name: maybe(rng, 0.8, amounts[high])})
    return found


def _pod(rng: Random, name: str) -> Step:
    def container(name: str) -> Object:
        resources = {"limits": {}} if is_bare else _resources(rng)
        for resource, amount in ((DEVICE, "1"), ("ephemeral-storage", "1Gi"), ("hugepages-2Mi", "4Mi")):
            resources["limits"] |= without_none({resource: maybe(rng, 0.12, amount)})
        return {"name": name, "image": "app:1", "resources": resources}

    is_bare = rng.random() < 0.25
    init = [container(f"i{number}") for number in range(rng.choice((0, 0, 0, 1, 2)))]
    term = {"topologyKey": HOSTNAME, **rng.choice(({}, {"namespaces": ["other"]}, {"namespaceSelector": {}}))}
    preferred = {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 1, "podAffinityTerm": term}]}
    whole = {"requests": {"cpu": "2", "memory": "2Gi"}, "limits": {"cpu": "3", "memory": "3Gi"}}
    spec = {
        "nodeName": "$ID-n",
        "containers": [container(f"c{number}") for number in range(rng.choice((1, 1, 2)))],
        "initContainers": [without_none(one | {"restartPolicy": maybe(rng, 0.5, "Always")}) for one in init] or None,
        "resources": maybe(rng, 0.1, whole),
        "activeDeadlineSeconds": maybe(rng, 0.3, 3600),
        "priorityClassName": maybe(rng, 0.4, rng.choice(("$ID-a", "$ID-b"))),
        "affinity": maybe(rng, 0.25, {"podAntiAffinity": preferred}),
    }
    return create({"kind": "Pod", "metadata": {"name": name}, "spec": without_none(spec)})


def _change_pod(rng: Random, creation: Step) -> list[Step]:
    name, has_pod_resources = creation["object"]["metadata"]["name"], "resources" in creation["object"]["spec"]
    resized = {"spec": {"containers": [{"name": "c0", "image": "app:1", "resources": _resources(rng)}]}}
    changes = (
        [delete("Pod", name)],
        [delete("Pod", name, grace=0)],
        [kubelet(rng.choice(("succeeded", "failed", "gone")), name)],
        [patch("Pod", name, {"spec": {"activeDeadlineSeconds": 1800}})],
        # See quota-after-resize in the list of intended differences. The response is still compared.
        [uncompared(patch("Pod", name, resized, "resize")), delete("Pod", name, grace=0)],
    )
    return rng.choice(changes[:-1] if has_pod_resources else changes)  # such a Pod cannot be resized before 1.36


def _claim(rng: Random, name: str) -> Step:
    spec = {
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": rng.choice(SIZES)}},
        "storageClassName": rng.choice(("$ID-a", "$ID-b")),
        "volumeAttributesClassName": maybe(rng, 0.4, rng.choice(("$ID-a", "$ID-b"))),
    }
    return create({"kind": CLAIM, "metadata": {"name": name}, "spec": without_none(spec)})


def _service_type(rng: Random) -> Object:
    kind = rng.choice(("ClusterIP", "NodePort", "LoadBalancer"))
    # The class keeps Kubus' own load balancer, which Kubernetes does not have, away from the Service.
    return {"type": kind, "loadBalancerClass": "example.com/other" if kind == "LoadBalancer" else None}


def _service(rng: Random, name: str) -> Step:
    spec = _service_type(rng) | {
        "ports": [{"name": f"p{port}", "port": port} for port in range(80, rng.randint(81, 82))]
    }
    spec["allocateLoadBalancerNodePorts"] = maybe(rng, 0.4 * (spec["type"] == "LoadBalancer"), False)
    return create({"kind": "Service", "metadata": {"name": name}, "spec": without_none(spec)})


def _resource_claim(rng: Random, name: str) -> Step:
    def devices() -> Object:
        amount = rng.choices(({}, {"count": 2}, {"count": 3}, {"allocationMode": "All"}), (3, 2, 2, 1))[0]
        return {"deviceClassName": rng.choice(("gpu", "nic")), **amount}

    def request(name: str) -> Object:
        options = [{"name": option, **devices()} for option in "xy"]
        return {"name": name, **rng.choice(({"exactly": devices()}, {"firstAvailable": options}))}

    spec = {"devices": {"requests": [request(name) for name in "ab"[: rng.randint(1, 2)]]}}
    return create({"kind": "ResourceClaim", "metadata": {"name": name}, "spec": spec})


def _secret(rng: Random, name: str) -> Step:
    return create({"kind": "Secret", "metadata": {"name": name}})


def _limit_range(rng: Random) -> Step:
    """Return a valid LimitRange. Kubernetes applies the defaults of several ones in a random order."""

    def item(kind: str, fields: tuple[str, ...], resources: dict[str, tuple[str, ...]]) -> Object:
        found: Object = {"type": kind}
        for name in some(rng, list(resources), 2, 1):
            amounts = sorted(rng.choices(resources[name], k=len(fields)), key=resources[name].index)
            for field, amount in some(rng, list(zip(fields, amounts, strict=True)), len(fields), 1):
                found.setdefault(field, {})[name] = amount
            if kind != CLAIM and name not in found.get("min", ()) and rng.random() < 0.25:
                found.setdefault("maxLimitRequestRatio", {})[name] = rng.choice(("1", "2", "2500m"))
        return found

    items = (
        item("Container", ("min", "defaultRequest", "default", "max"), {"cpu": CPUS, "memory": MEMORIES}),
        item("Pod", ("min", "max"), {"cpu": (*CPUS, "2", "3"), "memory": (*MEMORIES, "2Gi", "3Gi")}),
        item(CLAIM, ("min", "max"), {"storage": SIZES}),
    )
    return create({"kind": "LimitRange", "metadata": {"name": "limits"}, "spec": {"limits": some(rng, items, 3, 1)}})


def _with_pods(rng: Random, policies: list[Step], others: Callable[[str], Step]) -> list[Step]:
    """Create and change Pods. The first policy may come after some of them."""
    steps = [node("n", allocatable=UNLIMITED)]
    steps += [create({"kind": "PriorityClass", "metadata": {"name": f"$ID-{name}"}, "value": 0}) for name in "ab"]
    steps += policies[1:]
    late = rng.choice((0, 0, 2))
    pods: list[Step] = []
    for number in range(rng.randint(4, 7)):
        pods.append(_pod(rng, f"p{number}"))
        steps += [*(policies[:1] if number == late else ()), pods[-1]]
        if rng.random() < 0.6:
            steps += _change_pod(rng, rng.choice(pods))
        if rng.random() < 0.25:
            steps.append(others(f"c{number}"))
    return steps


def pod_quotas(rng: Random) -> list[Step]:
    """Quotas of compute resources with all Pod scopes, whose limits change while Pods come and go."""

    def change_quota(_: str) -> Step:
        return patch("ResourceQuota", "q0", {"spec": {"hard": {"pods": maybe(rng, 0.8, rng.choice(COUNTS))}}})

    return _with_pods(rng, [_pod_quota(rng, f"q{number}") for number in range(rng.randint(1, 3))], change_quota)


def limit_ranges(rng: Random) -> list[Step]:
    """The defaults and bounds of a LimitRange, sometimes together with a quota."""
    policies = [_limit_range(rng), *some(rng, [_quota("q", hard=_hard(rng, COMPUTE, 2))], 1)]
    steps = _with_pods(rng, policies, lambda name: _claim(rng, name))
    return [*steps, delete(CLAIM, rng.choice(("c0", "c1")))]


def object_quotas(rng: Random) -> list[Step]:
    """Quotas of storage, Services, devices and object counts."""
    scope = {"matchExpressions": [{"scopeName": "VolumeAttributesClass", **_class_requirement(rng)}]}
    of_claims = {name: OF_CLAIMS[name] for name in ("persistentvolumeclaims", "requests.storage")}
    quotas = [_quota("all", hard=_hard(rng, OF_CLAIMS | OF_OTHERS, 9))]
    quotas += some(rng, [_quota("scoped", hard=_hard(rng, of_claims, 2), scopeSelector=scope)], 1)
    steps, created = [], []
    for number in range(rng.randint(6, 10)):
        created.append(rng.choice((_claim, _service, _service, _resource_claim, _secret))(rng, f"o{number}"))
        steps.append(created[-1])
        earlier = rng.choice(created)
        kind, name = earlier["kind"], earlier["object"]["metadata"]["name"]
        if kind == "Service" and rng.random() < 0.5:
            steps.append(patch(kind, name, {"spec": _service_type(rng)}))
        elif rng.random() < 0.25:
            steps.append(delete(kind, name))
    for quota in quotas:
        steps.insert(rng.choice((0, 0, 3)), quota)
    return steps


GENERATORS = {"pod-quotas": pod_quotas, "limit-ranges": limit_ranges, "object-quotas": object_quotas}
WRITTEN: dict[str, list[Step]] = {}
