"""Scenarios for PersistentVolumes, their claims and the Pods that use them. The test plays the external provisioner.

Kubernetes serves waiting claims and equally large volumes in a random order. All volumes therefore differ in size, and
at most one Pod and one claim with immediate binding wait at a time.
"""

from random import Random

from tests.judges.differential.scenarios.scheduling import DELETE_PENDING, HOSTNAME, UNLIMITED, maybe, ranked_pod, some
from tests.judges.differential.scenarios.steps import (
    Object,
    Step,
    create,
    delete,
    kubelet,
    node,
    patch,
    pick,
    uid_of,
    without_none,
)

ZONE, OLD_ZONE = "topology.kubernetes.io/zone", "failure-domain.beta.kubernetes.io/zone"
DRIVER, NO_PROVISIONER = "$ID-driver.example.com", "kubernetes.io/no-provisioner"
CLAIM, VOLUME = "PersistentVolumeClaim", "PersistentVolume"
ONCE, MANY, READ_ONLY, ONE_POD = "ReadWriteOnce", "ReadWriteMany", "ReadOnlyMany", "ReadWriteOncePod"
IMMEDIATE = {"binding": "immediate"}  # label of a claim
DELETE_WAITING_CLAIMS = delete(CLAIM, pick(IMMEDIATE, index=None, where={"status.phase": "Pending"}))


class _Storage:
    """A scenario with one StorageClass. Its methods return the steps of one random change."""

    def __init__(self, rng: Random, provisioner: str, is_delayed: bool) -> None:
        self.rng, self.provisioner, self.is_delayed = rng, provisioner, is_delayed
        self.nodes = [f"$ID-n{number}" for number in range(rng.randint(2, 3))]
        self.sizes = rng.sample(range(2, 40), 38)
        self.volumes: list[str] = []
        self.claims: dict[str, Object] = {}
        self.pods: list[str] = []
        self.reserved: set[str] = set()  # claims that a volume refers to
        self.capacities = 0

    def set_up(self) -> list[Step]:
        rng = self.rng
        labels = [without_none({ZONE: maybe(rng, 0.8, rng.choice("ab"))}) for _ in self.nodes]
        steps = [node(name, own, allocatable=UNLIMITED) for name, own in zip(self.nodes, labels, strict=True)]
        topology = [{"matchLabelExpressions": [{"key": ZONE, "values": some(rng, "ab", 2, 1)}]}]
        fields = {
            "provisioner": self.provisioner,
            "volumeBindingMode": "WaitForFirstConsumer" if self.is_delayed else "Immediate",
            "allowedTopologies": maybe(rng, 0.3, topology),
            "allowVolumeExpansion": maybe(rng, 0.5, True),
        }
        spec = {"storageCapacity": rng.random() < 0.7, "attachRequired": False}  # the test plays no attacher
        steps.append(create({"kind": "CSIDriver", "metadata": {"name": DRIVER}, "spec": spec}))
        return [*steps, create({"kind": "StorageClass", "metadata": {"name": "$ID-class"}, **without_none(fields)})]

    def volume(self, **spec: object) -> Object:
        rng, name = self.rng, f"$ID-v{len(self.volumes)}"
        self.volumes.append(name)
        place = rng.choice(((HOSTNAME, some(rng, self.nodes, 2, 1)), (ZONE, [rng.choice("ab")])))
        term = {"matchExpressions": [{"key": place[0], "operator": "In", "values": place[1]}]}
        affinity = maybe(rng, 0.7, {"required": {"nodeSelectorTerms": [term]}})
        is_csi = affinity is None or self.provisioner == DRIVER or rng.random() < 0.3
        fields = {
            "storageClassName": rng.choices(("$ID-class", "$ID-other"), (9, 1))[0],
            "capacity": {"storage": f"{self.sizes.pop()}Gi"},
            "accessModes": rng.choices(([ONCE], [ONCE, MANY], [ONCE, MANY, READ_ONLY], [ONE_POD]), (8, 3, 2, 2))[0],
            "volumeMode": maybe(rng, 0.08, "Block"),
            "persistentVolumeReclaimPolicy": maybe(rng, 0.3, "Delete"),
            "nodeAffinity": affinity,
            "csi": {"driver": DRIVER, "volumeHandle": name} if is_csi else None,
            "local": None if is_csi else {"path": f"/nonexistent/{name}"},
            "volumeAttributesClassName": maybe(rng, 0.08 * is_csi, "$ID-gold"),
        }
        zones = maybe(rng, 0.25, rng.choice(("a", "b", "a__b")))
        labels = without_none({"tier": maybe(rng, 0.5, "fast"), rng.choice((ZONE, ZONE, OLD_ZONE)): zones})
        return {"kind": VOLUME, "metadata": {"name": name, "labels": labels}, "spec": without_none(fields | spec)}

    def claim_spec(self) -> Object:
        rng = self.rng
        fields = {
            "storageClassName": "$ID-class",
            "resources": {"requests": {"storage": f"{rng.choice((1, 1, 2, 5, 10, 20))}Gi"}},
            "accessModes": rng.choices(([ONCE], [MANY], [ONCE, READ_ONLY], [ONE_POD]), (10, 1, 1, 2))[0],
            "volumeMode": maybe(rng, 0.05, "Block"),
            "selector": maybe(rng, 0.1, {"matchLabels": {"tier": "fast"}}),
            "volumeAttributesClassName": maybe(rng, 0.05, "$ID-gold"),
        }
        return without_none(fields)

    def add_volume(self) -> list[Step]:
        return [create(self.volume())]

    def add_claim(self, **fields: object) -> list[Step]:
        rng, name = self.rng, f"c{len(self.claims)}"
        spec = self.claims[name] = self.claim_spec() | fields
        if not fields and rng.random() < 0.08:
            spec["storageClassName"] = rng.choice(("$ID-other", ""))
        is_immediate = not self.is_delayed or "volumeName" in spec or spec["storageClassName"] != "$ID-class"
        claim = create(
            {"kind": CLAIM, "metadata": {"name": name, "labels": IMMEDIATE if is_immediate else {}}, "spec": spec}
        )
        return [DELETE_WAITING_CLAIMS, claim] if is_immediate else [claim]

    def add_claim_for_volume(self) -> list[Step]:
        return self.add_claim(volumeName=self.rng.choice([*self.volumes, f"$ID-v{len(self.volumes)}"]))

    def add_reserved_volume(self) -> list[Step]:
        """Reserve a volume for the next claim, which may have another StorageClass."""
        name = f"c{len(self.claims)}"
        self.reserved.add(name)
        of_class = self.rng.choice(("$ID-class", "$ID-other", None))
        volume = self.volume(claimRef={"namespace": "$ID", "name": name}, storageClassName=of_class, accessModes=[ONCE])
        steps = [[create(volume)], self.add_claim(accessModes=[ONCE])]
        return [step for each in self.rng.sample(steps, 2) for step in each]

    def add_pod(self, most_claims: int = 2) -> list[Step]:
        rng, name = self.rng, f"p{len(self.pods)}"
        self.pods.append(name)
        names = some(rng, list(self.claims)[-3:] or ["c0"], most_claims, 1)
        volumes = [{"name": claim, "persistentVolumeClaim": {"claimName": claim}} for claim in names]
        # While a Pod waits for a provisioner, its condition shows whether it won the race with its ephemeral claim.
        if self.is_delayed and self.provisioner == NO_PROVISIONER and rng.random() < 0.2:
            volumes[0] = {"name": "scratch", "ephemeral": {"volumeClaimTemplate": {"spec": self.claim_spec()}}}
        spec = {"volumes": volumes, "nodeName": maybe(rng, 0.05, rng.choice(self.nodes))}
        return [DELETE_PENDING, create(ranked_pod(rng, name, self.nodes, **spec))]

    def provision(self) -> list[Step]:
        """Create a volume for a recent claim, or refuse its node, as an external provisioner does."""
        rng, names = self.rng, [name for name in list(self.claims)[-2:] if name not in self.reserved]
        if not names:
            return []
        name = rng.choice(names)
        if rng.random() < 0.2:
            return [patch(CLAIM, name, {"metadata": {"annotations": {"volume.kubernetes.io/selected-node": None}}})]
        self.reserved.add(name)
        reference = {"kind": CLAIM, "apiVersion": "v1", "namespace": "$ID", "name": name, "uid": uid_of(CLAIM, name)}
        same = {
            field: self.claims[name].get(field) for field in ("accessModes", "volumeMode", "volumeAttributesClassName")
        }
        volume = self.volume(claimRef=reference, capacity={"storage": "50Gi"}, **same)
        volume["metadata"]["annotations"] = {"pv.kubernetes.io/provisioned-by": DRIVER}
        return [create(volume)]

    def add_capacity(self) -> list[Step]:
        rng = self.rng
        self.capacities += 1
        by_zone = {"matchExpressions": [{"key": ZONE, "operator": rng.choice(("In", "NotIn")), "values": ["a"]}]}
        fields = {
            "storageClassName": rng.choices(("$ID-class", "$ID-other"), (9, 1))[0],
            "nodeTopology": rng.choices(
                ({"matchLabels": {HOSTNAME: rng.choice(self.nodes)}}, by_zone, {}, None), (5, 3, 1, 1)
            )[0],
            "capacity": maybe(rng, 0.9, rng.choice(("0", "2Gi", "10Gi", "1Ti"))),
            "maximumVolumeSize": maybe(rng, 0.3, rng.choice(("1Gi", "20Gi"))),
        }
        return [
            create({"kind": "CSIStorageCapacity", "metadata": {"name": f"s{self.capacities}"}, **without_none(fields)})
        ]

    def limit_node(self) -> list[Step]:
        name = self.nodes[0]
        driver = {"name": DRIVER, "nodeID": name, "allocatable": {"count": self.rng.randint(0, 2)}}
        return [create({"kind": "CSINode", "metadata": {"name": name}, "spec": {"drivers": [driver]}})]

    def relabel_node(self) -> list[Step]:
        labels = {ZONE: self.rng.choice(("a", "b", None))}
        return [patch("Node", self.rng.choice(self.nodes), {"metadata": {"labels": labels}})]

    def end_pod(self) -> list[Step]:
        name = self.rng.choice(self.pods or ["p0"])
        return [self.rng.choice((delete("Pod", name, grace=0), kubelet("succeeded", name)))]

    def delete_claim(self) -> list[Step]:
        return [DELETE_PENDING, delete(CLAIM, self.rng.choice([*self.claims] or ["c0"]))]

    def expand_claim(self) -> list[Step]:
        spec = {"resources": {"requests": {"storage": "60Gi"}}}
        return [patch(CLAIM, self.rng.choice([*self.claims] or ["c0"]), {"spec": spec})]

    def change_volume(self) -> list[Step]:
        """Delete a volume, remove it by force, or offer a released volume again."""
        name = self.rng.choice(self.volumes or ["$ID-v0"])
        by_force = [DELETE_PENDING, delete(VOLUME, name), patch(VOLUME, name, {"metadata": {"finalizers": None}})]
        # Without a class of this scenario, the volume could be bound to a claim of another one.
        available = {"claimRef": None, "storageClassName": "$ID-class"}
        offer = patch(VOLUME, pick(where={"status.phase": "Released"}), {"spec": available})
        return self.rng.choice((by_force[:2], by_force, [offer], [offer]))


def _static(storage: _Storage) -> list[Step]:
    rng, steps = storage.rng, storage.set_up()
    for _ in range(rng.randint(2, 5)):
        steps += storage.add_volume()
    claims = (storage.add_claim, storage.add_claim_for_volume, storage.add_reserved_volume)
    changes = (storage.add_volume, storage.relabel_node, storage.end_pod, storage.delete_claim, storage.change_volume)
    for _ in range(rng.randint(2, 3)):
        for add in rng.choices(claims, (6, 1, 1), k=rng.randint(1, 2)):
            steps += add()
        steps += storage.add_pod()
        for change in rng.choices((*changes, storage.expand_claim), k=rng.randint(0, 2)):
            steps += change()
    return steps


def immediate_volumes(rng: Random) -> list[Step]:
    """Existing volumes that the volume binder matches to claims."""
    return _static(_Storage(rng, rng.choice((NO_PROVISIONER, DRIVER)), is_delayed=False))


def delayed_volumes(rng: Random) -> list[Step]:
    """Existing volumes that the scheduler matches to the claims of a Pod."""
    return _static(_Storage(rng, NO_PROVISIONER, is_delayed=True))


def provisioned_volumes(rng: Random) -> list[Step]:
    """Volumes of a CSI driver with allowed topologies, storage capacities and volume limits."""
    storage = _Storage(rng, DRIVER, is_delayed=rng.random() < 0.85)
    steps = storage.set_up()
    for add in (
        *rng.choices((storage.add_capacity, storage.add_volume), (3, 1), k=3),
        *some(rng, [storage.limit_node], 1),
    ):
        steps += add()
    changes = (storage.provision, storage.add_capacity, storage.end_pod, storage.delete_claim, storage.expand_claim)
    for _ in range(2):
        steps += [*storage.add_claim(), *storage.add_pod(most_claims=1)]
        for change in rng.choices(changes, (6, 2, 1, 1, 1), k=rng.randint(1, 2)):
            steps += change()
    # Kubernetes notices a failed claim only after the Pod's earlier claims are bound, so a Pod with two comes last.
    return [*steps, *storage.add_claim(), *storage.add_pod()]


GENERATORS = {
    "immediate-volumes": immediate_volumes,
    "delayed-volumes": delayed_volumes,
    "provisioned-volumes": provisioned_volumes,
}
WRITTEN: dict[str, list[Step]] = {}
