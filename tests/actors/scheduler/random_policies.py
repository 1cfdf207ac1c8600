"""Random profiles, and Nodes and Pods on which every score plugin and every optional filter matters."""

from random import Random

from kubus.api.scheduler_profiles import InvalidProfilesError, parse_profiles
from tests.actors.scheduler.objects import Object, affinity, configuration, node, pod

GPU = "example.com/gpu"
# The lists are those of kube-scheduler 1.34, and are not derived from Kubus' tables.
SCORES = ("TaintToleration", "NodeAffinity", "NodeResourcesFit", "PodTopologySpread", "InterPodAffinity",
          "NodeResourcesBalancedAllocation", "ImageLocality")  # fmt: skip
FILTERS = ("NodeUnschedulable", "TaintToleration", "NodeAffinity", "NodePorts", "PodTopologySpread", "InterPodAffinity")
REQUIRED = ("SchedulingGates", "PrioritySort", "NodeResourcesFit", "VolumeRestrictions", "VolumeBinding", "VolumeZone",
            "DynamicResources", "DefaultBinder")  # fmt: skip


def random_profile(rng: Random, name: str) -> Object:
    """Return a profile that Kubus accepts."""
    while True:
        profile = {"schedulerName": name, "plugins": _plugins(rng), "pluginConfig": _plugin_config(rng)}
        try:
            parse_profiles(configuration(profile))
        except InvalidProfilesError:
            continue
        return profile


def _plugins(rng: Random) -> Object:
    def some(names: tuple[str, ...], most: int) -> list[Object]:
        return [{"name": name} for name in rng.sample(names, rng.randint(0, most))]

    def weighted(entries: list[Object]) -> list[Object]:
        return [entry | rng.choice(({}, {"weight": 0}, {"weight": 4}, {"weight": 9})) for entry in entries]

    everything = [{"name": "*"}]
    multi_point = {"disabled": some((*SCORES, "NodePorts", "DefaultPreemption"), 2), "enabled": some(SCORES, 3)}
    if rng.random() < 0.2:
        names = dict.fromkeys((*REQUIRED, *rng.sample((*SCORES, *FILTERS), 5)))
        multi_point = {"disabled": everything, "enabled": [{"name": name} for name in names]}
    return {
        "multiPoint": multi_point | {"enabled": weighted(multi_point["enabled"])},
        "filter": {"disabled": some(FILTERS, 2), "enabled": some(FILTERS, 1)},
        "postFilter": {"disabled": everything if rng.random() < 0.2 else []},
        "score": {
            "disabled": everything if rng.random() < 0.2 else some(SCORES, 2),
            "enabled": weighted(some(SCORES, 3)),
        },
    }


def _plugin_config(rng: Random) -> list[Object]:
    names = rng.sample(("cpu", "memory", "ephemeral-storage", GPU), rng.randint(0, 4))
    strategy = {
        "type": rng.choice(("LeastAllocated", "MostAllocated")),
        "resources": [{"name": name, "weight": rng.randint(0, 5)} for name in names],
    }
    return [{"name": "NodeResourcesFit", "args": {"scoringStrategy": strategy}}]


def random_node(rng: Random, number: int) -> Object:
    return node(
        f"n{number}",
        cpu=str(rng.choice((4, 7, 12, 20))),
        memory=f"{rng.choice((8, 13, 30))}Gi",
        resources={"ephemeral-storage": f"{rng.randint(10, 40)}Gi"} | ({GPU: str(number + 2)} if number % 2 else {}),
        labels={"zone": "abc"[number % 3]},
        taints={1: [("team", "", "PreferNoSchedule")], 2: [("team", "", "NoSchedule")]}.get(number % 6, []),
        unschedulable=number == 4,
        images=[{"names": ["app:1"], "sizeBytes": 900 << 20}] if number % 3 == 0 else [],
    )


def random_pod(rng: Random, name: str, scheduler: str) -> Object:
    app, zone = rng.choice(("web", "db")), rng.choice("abc")
    in_zone = {"matchExpressions": [{"key": "zone", "operator": "In", "values": [zone]}]}
    preferred = {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 7, "preference": in_zone}]}
    spread = {"maxSkew": 1, "topologyKey": "zone", "labelSelector": {"matchLabels": {"app": app}}}
    spec = rng.choice(
        [
            {},
            {"nodeSelector": {"zone": zone}},
            {"affinity": {"nodeAffinity": preferred}},
            {"affinity": affinity("podAffinity", "db", "zone", 5)},
            {"affinity": affinity("podAntiAffinity", "db", "kubernetes.io/hostname")},
            {"topologySpreadConstraints": [spread | {"whenUnsatisfiable": "ScheduleAnyway"}]},
            {"topologySpreadConstraints": [spread | {"whenUnsatisfiable": "DoNotSchedule"}]},
            {"ports": [{"containerPort": 80, "hostPort": 80, "protocol": "TCP"}]},
        ]
    )
    made = pod(
        name,
        rng.choice(("", "300m", "1100m")),
        rng.choice(("", "700Mi", "2Gi")),
        image=rng.choice(("app:1", "app:2")),
        requests=rng.choice(({}, {GPU: "1"}, {"ephemeral-storage": "3Gi"})),
        labels={"app": app},
        schedulerName=scheduler,
        **spec,
    )
    resources = made["spec"]["containers"][0]["resources"]
    resources["limits"] = {GPU: "1"} if GPU in resources["requests"] else {}
    return made
