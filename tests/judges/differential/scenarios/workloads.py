"""Scenarios for the workload controllers, the garbage collector, PodDisruptionBudgets and endpoints.

The generators avoid what Kubernetes leaves to chance. Workloads other than DaemonSets get one Node, so that the
scheduler's ties do not influence which Pod is deleted. Their Pods differ only in what the deletion order considers.
"""

from collections.abc import Callable, Sequence
from random import Random
from typing import Any

from tests.judges.differential.scenarios.steps import (
    EXACT_PLACEMENT,
    INTERCHANGEABLE,
    Object,
    Step,
    Target,
    create,
    delete,
    evict,
    kubelet,
    node,
    patch,
    pick,
    roll_back,
    uid_of,
    uncompared,
    wait,
    without_none,
)

APP = {"app": "app"}
HOLD = "example.com/hold"
HOUR_S = 3600  # for minReadySeconds: a Pod is available if the kubelet dates its readiness back, and otherwise never
PROPAGATIONS = ("Background", "Foreground", "Orphan")
Change = Callable[[], Step | list[Step]]


def _containers(image: str, **main: Any) -> list[Object]:
    return [{"name": "main", "image": image, **main}, {"name": "helper", "image": "helper"}]


def template(image: str = "v1", grace_s: int = 0, labels: dict[str, str] = APP, **spec: Any) -> Object:
    containers = _containers(image)
    common = {"containers": containers, "terminationGracePeriodSeconds": grace_s, "automountServiceAccountToken": False}
    return {"metadata": {"labels": labels}, "spec": common | without_none(spec)}


def workload(kind: str, pod_template: Object | None = None, **spec: Any) -> Step:
    selector = APP if kind == "ReplicationController" else {"matchLabels": APP}
    spec = {"selector": None if kind == "Job" else selector, "template": pod_template or template(), **spec}
    return create({"kind": kind, "metadata": {"name": "app"}, "spec": without_none(spec)})


def pod(name: str, labels: dict[str, str] = APP, **spec: Any) -> Step:
    return create({"kind": "Pod", **template(**spec), "metadata": {"name": name, "labels": labels}})


def edit(kind: str, **spec: Any) -> Step:
    return patch(kind, "app", {"spec": spec})


def set_image(kind: str, image: str, **spec: Any) -> Step:
    return edit(kind, template={"spec": {"containers": _containers(image), **spec}})


def relabel(kind: str, target: Target, **labels: str | None) -> Step:
    return patch(kind, target, {"metadata": {"labels": labels}})


def _changes(rng: Random, weighted: Sequence[tuple[float, Change]], count: int = 10) -> list[Step]:
    steps: list[Step] = []
    for change in rng.choices([change for _, change in weighted], [weight for weight, _ in weighted], k=count):
        made = change()
        steps += made if isinstance(made, list) else [made]
    return steps


def _some_pod(rng: Random, labels: dict[str, str] = APP) -> Target:
    return pick(labels, rng.randrange(12))


def _image(rng: Random) -> str:
    return f"v{rng.randint(1, 4)}"


def _rollback(rng: Random, kind: str) -> Step:
    return roll_back(kind, "app", rng.choice([0, 0, 1, 2]))


def _pod_changes(rng: Random, *, finishes: bool = True) -> list[tuple[float, Change]]:
    return [
        (5, lambda: kubelet("ready")),
        (2, lambda: kubelet("ready", _some_pod(rng), age_s=rng.choice([0, 2 * HOUR_S]))),
        (2, lambda: kubelet("unready", _some_pod(rng))),
        (finishes, lambda: kubelet(rng.choice(["failed", "succeeded"]), _some_pod(rng))),
        (2, lambda: kubelet("gone")),
        (1, lambda: delete("Pod", _some_pod(rng))),
    ]


def _deletion(rng: Random, creation: Step) -> list[Step]:
    """Sometimes end a scenario by deleting the workload. After an orphaning deletion, a new one adopts the Pods."""
    propagation = rng.choice([*PROPAGATIONS, None, None])
    if propagation is None:
        return []
    deletion = delete(creation["kind"], "app", propagation)
    if (creation["kind"], propagation) == ("StatefulSet", "Foreground"):
        deletion = uncompared(deletion)  # see revision-during-deletion in the list of intended differences
    if (creation["kind"], propagation) == ("Deployment", "Orphan"):
        # Adoption scales ReplicaSets; see rollout-after-scale-down and pruning-after-scale-up in the same list.
        spec = creation["object"]["spec"] | {"paused": True, "revisionHistoryLimit": 10}
        paused = create(creation["object"] | {"spec": spec})
        return [deletion, paused, edit("Deployment", paused=False)]
    return [deletion, creation if propagation == "Orphan" else kubelet("gone")]


def deployments(rng: Random) -> list[Step]:
    def strategy() -> Object:
        if rng.random() < 0.2:
            return {"type": "Recreate", "rollingUpdate": None}
        surge, unavailable = rng.choice([(0, 1), (1, 0), (1, 1), (2, 1), ("25%", "25%"), ("50%", 0), (0, "60%")])
        return {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}}

    def roll_out(**spec: Any) -> list[Step]:
        # ReplicaSets that were created in the same second are ordered by their hashes.
        spec = {"priorityClassName": None, "nodeSelector": {"absent": None}} | spec
        return [wait(1), set_image("Deployment", _image(rng), **spec)]

    creation = workload(
        "Deployment",
        template(grace_s=rng.choice([0, 0, 30])),
        replicas=rng.randint(1, 5),
        strategy=without_none(strategy()),
        minReadySeconds=rng.choice([None, None, HOUR_S]),
        progressDeadlineSeconds=2 * HOUR_S,
        revisionHistoryLimit=rng.choice([None, 0, 1]),
        paused=rng.random() < 0.1 or None,
    )
    cause = {"metadata": {"annotations": {"kubernetes.io/change-cause": "edit"}}}
    changes: list[tuple[float, Change]] = [
        (5, roll_out),
        (2, lambda: _rollback(rng, "Deployment")),
        (0.7, lambda: roll_out(nodeSelector={"absent": "label"})),
        (0.5, lambda: roll_out(priorityClassName="absent")),
        (3, lambda: patch("Deployment", "app", {"spec": {"replicas": rng.randint(0, 6)}}, rng.choice(["", "scale"]))),
        (1.5, lambda: edit("Deployment", paused=rng.random() < 0.5)),
        (1, lambda: edit("Deployment", strategy=strategy())),
        (0.5, lambda: edit("Deployment", minReadySeconds=rng.choice([0, HOUR_S]))),
        (0.5, lambda: patch("Deployment", "app", cause)),
        (0.5, lambda: relabel("Pod", _some_pod(rng), app="other")),
        (0.5, lambda: [wait(1), delete("ReplicaSet", pick(APP, rng.randrange(6)))]),
    ]
    steps = [node("n"), creation, kubelet("ready"), *_changes(rng, changes + _pod_changes(rng))]
    if "Recreate" in str(steps):  # see recreate-after-finished-pod in the list of intended differences
        for step in steps:
            if step.get("state") in ("failed", "succeeded"):
                step["target"]["where"] = {"metadata.deletionTimestamp": None}
    return [*steps, *_deletion(rng, creation)]


def replica_sets(rng: Random) -> list[Step]:
    kind = rng.choice(["ReplicaSet", "ReplicaSet", "ReplicationController"])
    pod_template = template(grace_s=rng.choice([0, 30]))
    creation = workload(kind, pod_template, replicas=rng.randint(0, 4), minReadySeconds=rng.choice([None, HOUR_S]))
    numbers = iter(range(1, 100))

    def cost(sign: int) -> Object:
        return {"annotations": {"controller.kubernetes.io/pod-deletion-cost": str(sign * next(numbers))}}

    def orphan() -> list[Step]:
        # It is bound and has a cost of its own before it is adopted, so that its rank is certain.
        name = f"orphan-{next(numbers)}"
        adoptable = {"metadata": {"labels": APP, **cost(rng.choice([-1, 1]))}}
        return [pod(name, {"app": "none"}), patch("Pod", name, adoptable)]

    changes: list[tuple[float, Change]] = [
        (5, lambda: patch(kind, "app", {"spec": {"replicas": rng.randint(0, 5)}}, rng.choice(["", "scale"]))),
        (2, orphan),
        (2, lambda: patch("Pod", _some_pod(rng), {"metadata": cost(rng.choice([-1, 1]))})),
        (2, lambda: relabel("Pod", _some_pod(rng), app="other")),
        (1, lambda: relabel("Pod", _some_pod(rng, {"app": "other"}), app="app")),
        (1, lambda: edit(kind, minReadySeconds=rng.choice([0, HOUR_S]))),
    ]
    return [node("n"), creation, *_changes(rng, changes + _pod_changes(rng)), *_deletion(rng, creation)]


def stateful_sets(rng: Random) -> list[Step]:
    def strategy() -> Object:
        if rng.random() < 0.2:
            return {"type": "OnDelete", "rollingUpdate": None}
        return {"type": "RollingUpdate", "rollingUpdate": {"partition": rng.choice([0, 0, 1, 2])}}

    def retention() -> Object:
        return {name: rng.choice(["Retain", "Delete"]) for name in ("whenDeleted", "whenScaled")}

    # A Pod with a claim is bound by its template, because no volume would satisfy the scheduler. It has no grace
    # period; see stateful-set-after-stale-claim in the list of intended differences.
    has_claims = rng.random() < 0.4
    claim = {"accessModes": ["ReadWriteOnce"], "storageClassName": "", "resources": {"requests": {"storage": "1Gi"}}}
    claims = [{"metadata": {"name": f"data{number}"}, "spec": claim} for number in range(rng.randint(1, 3))]
    # Without a partition, no Pod may vanish at once; see revision-without-partition in the same list.
    lacks_partition = not has_claims and rng.random() < 0.4
    initial = {"type": "RollingUpdate"} if lacks_partition else rng.choice([None, without_none(strategy())])
    creation = workload(
        "StatefulSet",
        template(nodeName="$ID-n") if has_claims else template(grace_s=30 if lacks_partition else rng.choice([0, 30])),
        replicas=rng.randint(1, 4),
        serviceName=rng.choice([None, "app"]),
        podManagementPolicy=rng.choice(["OrderedReady", "Parallel"]),
        updateStrategy=initial,
        minReadySeconds=rng.choice([None, None, HOUR_S]),
        revisionHistoryLimit=rng.choice([None, 0, 1]),
        volumeClaimTemplates=claims if has_claims else None,
        persistentVolumeClaimRetentionPolicy=retention() if has_claims else None,
    )
    changes: list[tuple[float, Change]] = [
        (5, lambda: set_image("StatefulSet", _image(rng), priorityClassName=None)),
        (2, lambda: _rollback(rng, "StatefulSet")),
        (0.5, lambda: set_image("StatefulSet", _image(rng), priorityClassName="absent")),
        (3, lambda: patch("StatefulSet", "app", {"spec": {"replicas": rng.randint(0, 4)}}, "scale")),
        (1.5, lambda: edit("StatefulSet", updateStrategy=strategy())),
        (0.5, lambda: edit("StatefulSet", ordinals={"start": rng.randint(0, 2)})),
        (0.5, lambda: relabel("Pod", _some_pod(rng), **{"statefulset.kubernetes.io/pod-name": None})),
        (has_claims, lambda: edit("StatefulSet", persistentVolumeClaimRetentionPolicy=retention())),
    ]
    changes += _pod_changes(rng, finishes=not lacks_partition)
    start = [node("n"), creation, kubelet("ready"), kubelet("ready")]
    return [*start, *_changes(rng, changes), *_deletion(rng, creation)]


def daemon_sets(rng: Random) -> list[Step]:
    """Roll out to interchangeable Nodes within limits, or without limits to Nodes that differ in taints."""
    is_limited = rng.random() < 0.6
    labels = {"daemon": "yes"} | ({INTERCHANGEABLE: "yes"} if is_limited else {})
    limits = [(0, 1), (0, 1), (0, 2), (0, "50%"), (1, 0), (2, 0)] if is_limited else [(0, 9), (9, 0)]
    surge, unavailable = rng.choice(limits)
    rolling = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}}
    toleration = {"key": "special", "operator": "Exists", "effect": "NoSchedule"}
    # During a surge, a terminating Pod would distinguish Nodes between which the controller chooses at random.
    creation = workload(
        "DaemonSet",
        template(
            grace_s=0 if is_limited and surge else rng.choice([0, 0, 30]),
            nodeSelector={"daemon": "yes"},
            hostNetwork=rng.random() < 0.1 or None,
        ),
        updateStrategy=rolling if rng.random() < 0.85 else {"type": "OnDelete"},
        minReadySeconds=rng.choice([None, None, HOUR_S]),
        revisionHistoryLimit=rng.choice([None, 0, 1]),
    )
    names, history_limits = (f"n{number}" for number in range(100)), iter(range(11, 100))

    def some_node() -> Target:
        return pick(index=rng.randrange(12))

    def taint() -> list[Step]:
        # See daemon-set-status-after-taint in the list of intended differences.
        effect = rng.choice(["NoSchedule", "NoSchedule", "PreferNoSchedule", None])
        taints = [{"key": "special", "effect": effect}] if effect else None
        resync = edit("DaemonSet", revisionHistoryLimit=next(history_limits))
        return [uncompared(patch("Node", some_node(), {"spec": {"taints": taints}})), resync]

    # Which old Pod goes first is a tie, so all available old Pods must be alike: a broken template fits on no Node.
    too_large = {"requests": {"cpu": "100"}}
    broken = [_containers(f"broken{number}", resources=too_large) for number in range(rng.randint(0, 2))]
    rollouts = [edit("DaemonSet", template={"spec": {"containers": containers}}) for containers in broken]
    rollouts += [set_image("DaemonSet", "v2"), set_image("DaemonSet", "v1")]

    def roll_out() -> Step | list[Step]:
        if is_limited:
            return rollouts.pop(0) if rollouts else []
        return set_image("DaemonSet", _image(rng))

    changes: list[tuple[float, Change]] = [
        (6, roll_out),
        (1, lambda: node(next(names), labels)),
        (2, lambda: relabel("Node", some_node(), daemon=rng.choice(["yes", None]))),
        (0.5, lambda: relabel("Pod", _some_pod(rng), app="other") if not is_limited else []),
        (0 if is_limited else 4, taint),
        (0 if is_limited else 3, lambda: _rollback(rng, "DaemonSet")),
        (0 if is_limited else 2, lambda: set_image("DaemonSet", "v1", tolerations=rng.choice([[toleration], None]))),
    ]
    start = [*(node(next(names), labels) for _ in range(rng.randint(2, 3))), creation, kubelet("ready")]
    steps = _changes(rng, changes + _pod_changes(rng))
    if surge:  # the older Pod on a Node counts in the status, and two Pods of the same second are ordered by name
        steps = [each for step in steps for each in (uncompared(wait(1)), step)]
    return [*start, *steps, *_deletion(rng, creation)]


def _job_spec(rng: Random) -> Object:
    is_indexed = rng.random() < 0.5
    restart_policy = rng.choice(["Never", "Never", "Never", "OnFailure"])
    sidecars = rng.choice([None, [{"name": "agent", "image": "agent", "restartPolicy": "Always"}]])
    spec: Object = {
        "template": template(grace_s=rng.choice([0, 30]), restartPolicy=restart_policy, initContainers=sidecars),
        "parallelism": rng.randint(1, 3),
        "completions": rng.randint(2, 4) if is_indexed or rng.random() < 0.7 else None,
        "completionMode": "Indexed" if is_indexed else None,
        "backoffLimit": rng.choice([None, 0, 1, 2]),
        "suspend": rng.random() < 0.1 or None,
        "ttlSecondsAfterFinished": rng.choice([None, None, None, 0]),
    }
    actions = ["FailJob", "Ignore", "Count"]
    if is_indexed and restart_policy == "Never" and rng.random() < 0.5:
        spec |= {"backoffLimitPerIndex": rng.randint(0, 1), "maxFailedIndexes": rng.choice([None, 0, 1])}
        spec["backoffLimit"] = None
        actions.append("FailIndex")
    if is_indexed and rng.random() < 0.3:
        rules = [{"succeededCount": 2}, {"succeededIndexes": "0"}, {"succeededIndexes": "0-1"}]
        spec["successPolicy"] = {"rules": rng.sample(rules, rng.randint(1, 2))}
    if restart_policy == "Never" and rng.random() < 0.4:
        codes = {"operator": rng.choice(["In", "NotIn"]), "values": [42]}
        codes |= rng.choice([{}, {}, {"containerName": "main"}])
        disrupted = {"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget", "status": "True"}]}
        spec["podFailurePolicy"] = {
            "rules": rng.sample([disrupted, {"action": rng.choice(actions), "onExitCodes": codes}], 2)
        }
    elif rng.random() < 0.4:
        spec["podReplacementPolicy"] = "Failed"
    return without_none(spec)


def jobs(rng: Random) -> list[Step]:
    spec = _job_spec(rng)
    creation = create({"kind": "Job", "metadata": {"name": "app"}, "spec": spec})
    # Which of the Pods of an Indexed Job is deleted first is a tie.
    parallelisms = [0, 4] if "completionMode" in spec else [0, 1, 2, 3]

    def disrupt() -> list[Step]:
        # The backoff counts from when the Pod became unready, which is long ago.
        target = _some_pod(rng)
        return [kubelet("unready"), evict(target) if rng.random() < 0.5 else delete("Pod", target)]

    changes: list[tuple[float, Change]] = [
        (5, lambda: kubelet("succeeded", _some_pod(rng))),
        (4, lambda: kubelet("failed", _some_pod(rng), exit_code=rng.choice([1, 42]))),
        (2, lambda: kubelet("ready")),
        (1, lambda: kubelet("unready", _some_pod(rng), restarts=rng.randint(1, 2))),
        (2, lambda: kubelet("gone", _some_pod(rng))),
        (1.5, disrupt),
        (1, lambda: edit("Job", parallelism=rng.choice(parallelisms))),
        (1.5, lambda: edit("Job", suspend=rng.random() < 0.5)),
    ]
    endings = [
        [edit("Job", suspend=False), wait(1), edit("Job", activeDeadlineSeconds=1), kubelet("gone")],
        [delete("Job", "app", rng.choice(["Background", "Orphan"])), kubelet("gone")],
        [kubelet("gone")],
    ]
    if spec["parallelism"] == 1:  # see job-active-during-backoff in the list of intended differences
        in_backoff = [kubelet("failed", _some_pod(rng), age_s=-HOUR_S), delete("Pod", _some_pod(rng))]
        endings.append([edit("Job", parallelism=0), edit("Job", parallelism=1), *in_backoff])
    return [node("n"), creation, *_changes(rng, changes, 7), *rng.choice(endings)]


def cron_jobs(rng: Random) -> list[Step]:
    """Make runs due by dating the last run back, and by changing to schedules that have had a run since."""
    schedules = ["0 0 1 1 *", "@weekly", "0 0 * * wed", "30 1 * * *", "0 3 */2 * 0-6", "0 5 */7,* * 4", "7 */6 * * *"]
    job = {"template": template(restartPolicy="Never"), "backoffLimit": 0}
    spec = {
        "schedule": rng.choice(schedules[:3]),
        "timeZone": rng.choice(["Etc/UTC", "Asia/Tokyo"]),
        "concurrencyPolicy": rng.choice(["Allow", "Forbid", "Replace"]),
        "successfulJobsHistoryLimit": rng.choice([None, 0, 1]),
        "failedJobsHistoryLimit": rng.choice([None, 0]),
        "startingDeadlineSeconds": rng.choice([None, None, 10 * 24 * HOUR_S]),
        "jobTemplate": {"metadata": rng.choice([{}, {"labels": {"job": "scheduled"}}]), "spec": job},
    }
    creation = create({"kind": "CronJob", "metadata": {"name": "app"}, "spec": without_none(spec)})
    numbers = iter(range(100))

    def reschedule() -> list[Step]:
        touch = patch("CronJob", "app", {"metadata": {"annotations": {"edit": str(next(numbers))}}})
        return [edit("CronJob", schedule=rng.choice(schedules)), touch]

    def start_by_hand() -> Step:
        owner = _owner("CronJob", "app", apiVersion="batch/v1", controller=True)
        metadata = {"name": f"manual-{next(numbers)}", "ownerReferences": [owner]}
        return create({"kind": "Job", "metadata": metadata, "spec": job})

    changes: list[tuple[float, Change]] = [
        (4, reschedule),
        (3, lambda: kubelet(rng.choice(["succeeded", "succeeded", "failed"]), _some_pod(rng))),
        (1, lambda: edit("CronJob", suspend=rng.random() < 0.5)),
        (1, lambda: delete("Job", pick(index=rng.randrange(6)), "Background")),
        (0.7, start_by_hand),
    ]
    date_back = patch("CronJob", "app", {"status": {"lastScheduleTime": "2020-01-01T00:00:00Z"}}, "status")
    ending = [delete("CronJob", "app", rng.choice(PROPAGATIONS))] if rng.random() < 0.3 else []
    return [node("n"), creation, date_back, *_changes(rng, changes, 5), *ending]


def _owner(kind: str, name: str, **fields: Any) -> Object:
    version = "rbac.authorization.k8s.io/v1" if kind == "ClusterRole" else "v1"
    return {"apiVersion": version, "kind": kind, "name": name, "uid": uid_of(kind, name), **fields}


def garbage(rng: Random) -> list[Step]:
    """Build a graph of owners without cycles, in which each object's owners were created before it, and delete."""
    objects = [
        ("ClusterRole", f"$ID-{number}") if rng.random() < 0.25 else ("ConfigMap", f"object-{number}")
        for number in range(rng.randint(3, 6))
    ]

    def owners(number: int) -> list[Object] | None:
        chosen = rng.sample(objects[:number], min(number, rng.choice([1, 1, 1, 2])))
        chosen += [("ConfigMap", "absent")] if rng.random() < 0.07 else []
        return [_owner(*each, blockOwnerDeletion=rng.random() < 0.6) for each in chosen] or None

    def change_owners() -> Step:
        number = rng.randrange(len(objects))
        return patch(*objects[number], {"metadata": {"ownerReferences": owners(number)}})

    creations = []
    for number, (kind, name) in enumerate(objects):
        metadata = {"name": name, "ownerReferences": owners(number), "finalizers": rng.choice([None, None, [HOLD]])}
        creations.append(create({"kind": kind, "metadata": without_none(metadata)}))
    changes: list[tuple[float, Change]] = [
        (5, lambda: delete(*rng.choice(objects[:-1]), rng.choice(PROPAGATIONS))),
        (2, lambda: patch(*rng.choice(objects), {"metadata": {"finalizers": None}})),
        (1, change_owners),
        (1, lambda: rng.choice(creations)),
    ]
    steps, is_foreground = [], False
    for step in _changes(rng, changes, 5):
        # See dependent-of-deleting-owner in the list of intended differences.
        propagation, metadata = step.get("options", {}).get("propagationPolicy"), step.get("patch", {}).get("metadata")
        changes_owners = step["do"] == "create" or propagation == "Orphan" or "ownerReferences" in (metadata or {})
        steps += [] if is_foreground and changes_owners else [step]
        is_foreground |= propagation == "Foreground"
    return [*creations, *steps]


def budgets(rng: Random) -> list[Step]:
    def limit() -> Object:
        field, value = rng.choice(["minAvailable", "maxUnavailable"]), rng.choice([0, 1, 2, "30%", "50%", "100%"])
        return {"minAvailable": None, "maxUnavailable": None, field: value}

    def budget() -> Step:
        selector = rng.choice([{"matchLabels": APP}] * 5 + [{}, {"matchLabels": {"app": "other"}}])
        policy = rng.choice([None, "AlwaysAllow", "IfHealthyBudget"])
        spec = without_none({"selector": selector, "unhealthyPodEvictionPolicy": policy, **limit()})
        return create({"kind": "PodDisruptionBudget", "metadata": {"name": "app"}, "spec": spec})

    def with_resync(step: Step) -> list[Step]:
        # See budget-after-relabeling and budget-after-scaling in the list of intended differences.
        return [uncompared(step), relabel("PodDisruptionBudget", "app", edit=str(next(numbers)))]

    numbers = iter(range(100))
    kind = rng.choice(["Deployment", "ReplicaSet", "StatefulSet", "ReplicationController", "Pod"])
    grace_s, replicas = rng.choice([0, 30]), rng.randint(2, 4)
    policy = "Parallel" if kind == "StatefulSet" else None
    pods = [workload(kind, template(grace_s=grace_s), replicas=replicas, podManagementPolicy=policy)]
    if kind == "Pod":
        pods = [pod(f"app-{number}", grace_s=grace_s) for number in range(replicas)]
    changes: list[tuple[float, Change]] = [
        (8, lambda: evict(_some_pod(rng))),
        (2, lambda: edit("PodDisruptionBudget", **limit())),
        (0.5, lambda: delete("PodDisruptionBudget", "app")),
        (kind != "Pod", lambda: with_resync(edit(kind, replicas=rng.randint(1, 5)))),
        (kind == "Deployment", lambda: [wait(1), set_image(kind, _image(rng))]),
        (kind != "StatefulSet", lambda: with_resync(relabel("Pod", _some_pod(rng), app="other"))),
    ]
    return [node("n"), *pods, kubelet("ready"), budget(), *_changes(rng, changes + _pod_changes(rng), 9)]


def endpoints(rng: Random) -> list[Step]:
    def ports() -> list[Object]:
        choices = [
            {"name": "web", "port": 80, "targetPort": rng.choice(["web", 8080])},
            {"name": "dns", "port": 53, "protocol": "UDP", "targetPort": 53},
            {"name": "admin", "port": 81, "targetPort": "admin", "appProtocol": "http"},
        ]
        return rng.sample(choices, rng.randint(1, 3))

    def member(number: int) -> Step:
        named = [
            {"name": name, "containerPort": port + rng.randrange(2)} for name, port in (("web", 80), ("admin", 90))
        ]
        containers = _containers("v1", ports=rng.sample(named, rng.randint(0, 2)))
        containers[1]["ports"] = rng.choice([[], [], [{"name": "web", "containerPort": 82}]])
        spec = {"hostname": f"host-{number}", "subdomain": rng.choice(["app", "other"])} if rng.random() < 0.4 else {}
        labels, place = APP | EXACT_PLACEMENT, f"$ID-n{rng.randrange(2)}"
        return pod(f"app-{number}", labels, grace_s=30, nodeName=place, containers=containers, **spec)

    def manual_endpoints() -> Step:
        addresses = [{"ip": f"192.0.2.{host}"} for host in rng.sample([7, 9, 10], rng.randint(1, 3))]
        listed = rng.sample([{"name": "web", "port": 8080}, {"name": "admin", "port": 90}], rng.randint(1, 2))
        subset = {"addresses": addresses, "ports": listed}
        subset |= rng.choice([{}, {"notReadyAddresses": [{"ip": "192.0.2.8", "hostname": "spare"}]}])
        return create({"kind": "Endpoints", "metadata": {"name": "app", "labels": {"by": "hand"}}, "subsets": [subset]})

    is_headless, has_selector = rng.random() < 0.3, rng.random() < 0.85
    spec = {
        "selector": APP if has_selector else None,
        "clusterIP": "None" if is_headless else None,
        "ports": None if is_headless and rng.random() < 0.3 else ports(),
        "publishNotReadyAddresses": rng.random() < 0.2 or None,
    }
    service = create({"kind": "Service", "metadata": {"name": "app"}, "spec": without_none(spec)})
    changes: list[tuple[float, Change]] = [
        (2, lambda: relabel("Pod", _some_pod(rng, {}), app=rng.choice(["app", "other"]))),
        (2 * has_selector, lambda: edit("Service", selector={"app": rng.choice(["app", "other"])})),
        (2, lambda: edit("Service", ports=ports())),
        (1, lambda: edit("Service", publishNotReadyAddresses=rng.random() < 0.5)),
        (1, lambda: edit("Service", trafficDistribution=rng.choice(["PreferSameZone", "PreferSameNode", None]))),
        (1, lambda: relabel("Service", "app", tier=rng.choice(["front", None]))),
        (1, lambda: delete("EndpointSlice", pick())),
        (0.7, lambda: [delete("Service", "app"), service]),
        (0 if has_selector else 5, manual_endpoints),
        (0 if has_selector else 2, lambda: delete("Endpoints", "app")),
        (2, lambda: delete("Pod", _some_pod(rng))),
        # See endpoint-of-finished-pod in the list of intended differences.
        (1, lambda: [kubelet("ready", "app-0"), kubelet(rng.choice(["failed", "succeeded"]), "app-0")]),
    ]
    nodes = [node(f"n{number}", {"topology.kubernetes.io/zone": f"zone-{number}"}) for number in range(2)]
    start = [*nodes, *map(member, range(rng.randint(1, 5))), service, kubelet("ready")]
    return [*start, *_changes(rng, changes + _pod_changes(rng, finishes=False), 8)]


GENERATORS = {
    "deployments": deployments,
    "replica-sets": replica_sets,
    "stateful-sets": stateful_sets,
    "daemon-sets": daemon_sets,
    "jobs": jobs,
    "cron-jobs": cron_jobs,
    "garbage": garbage,
    "budgets": budgets,
    "endpoints": endpoints,
}

WRITTEN = {
    "daemon-set-with-broken-templates": [
        *(node(f"n{number}", {INTERCHANGEABLE: "yes"}) for number in range(3)),
        workload("DaemonSet"),
        kubelet("ready"),
        *(set_image("DaemonSet", f"broken{number}") for number in range(3)),
    ],
    "rollback-to-the-current-revision": [
        node("n"),
        workload("DaemonSet"),
        roll_back("DaemonSet", "app", 1),
    ],
    "stateful-set-with-young-pods": [
        node("n"),
        workload("StatefulSet", replicas=3, podManagementPolicy="Parallel", minReadySeconds=HOUR_S),
        kubelet("ready", age_s=0),
        set_image("StatefulSet", "broken"),
    ],
    "job-backoff-after-deleted-pod": [
        node("n"),
        workload("Job", template(restartPolicy="Never")),
        kubelet("failed", age_s=-HOUR_S),
        delete("Pod", pick()),
    ],
    "job-failure-policy-with-sidecar": [
        node("n"),
        workload(
            "Job",
            template(
                restartPolicy="Never", initContainers=[{"name": "agent", "image": "v1", "restartPolicy": "Always"}]
            ),
            podFailurePolicy={"rules": [{"action": "FailJob", "onExitCodes": {"operator": "In", "values": [1]}}]},
        ),
        kubelet("failed"),
    ],
    "deployment-past-its-deadline": [
        node("n"),
        workload("Deployment", progressDeadlineSeconds=2),
        wait(4),
        kubelet("ready"),
    ],
    "eviction-under-two-budgets": [
        node("n"),
        pod("app"),
        kubelet("ready"),
        *(
            create({"kind": "PodDisruptionBudget", "metadata": {"name": name}, "spec": {"selector": {}}})
            for name in ("first", "second")
        ),
        evict("app"),
    ],
    "cluster-role-of-config-map": [
        create({"kind": "ConfigMap", "metadata": {"name": "owner"}}),
        create(
            {"kind": "ClusterRole", "metadata": {"name": "$ID-a", "ownerReferences": [_owner("ConfigMap", "owner")]}}
        ),
        delete("ConfigMap", "owner"),
    ],
}
