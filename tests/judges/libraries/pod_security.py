"""Compares Pod Security admission for Pods, workloads and the labels of namespaces.

The library gets each object as Kubus admits it in a privileged namespace, because defaults and validation come first.
"""

import json
import random

from tests.judges.differential.api.cases import DRY_RUN, PATCHES, Case, Json, edited
from tests.judges.differential.api.comparison import Response
from tests.judges.libraries.campaign import MATERIAL, LibraryCampaign

POLICY = MATERIAL["pod-security"]
NAMESPACES = "/api/v1/namespaces"
PRIVILEGED_NAMESPACE = "default"
PODS_PER_NAMESPACE = 3
CASES_PER_NAMESPACE = 25


def generate_labels(rng: random.Random, invalid_share: float = 0) -> dict[str, str]:
    labels = {}
    for mode, chance in (("enforce", 0.9), ("warn", 0.4), ("audit", 0.2)):
        for suffix, values, share in (("", "levels", chance), ("-version", "versions", chance / 2)):
            if rng.random() < share:
                choices = POLICY["invalid" if rng.random() < invalid_share else values]
                labels[f"pod-security.kubernetes.io/{mode}{suffix}"] = rng.choice(choices)
    return labels


def generate_pod(rng: random.Random, name: str) -> Json:
    """Return a Pod that meets the restricted level, with up to four changes."""
    pod = POLICY[rng.choices(["pod", "windows-pod"], [9, 1])[0]]
    for _ in range(rng.randrange(5)):
        owner = rng.choice(POLICY["owners"])
        path, values = rng.choice([*POLICY["container-fields" if owner else "pod-fields"].items()])
        pod = edited(pod, (*owner, *path.split(" ")), rng.choice(values))
    return edited(pod, ("metadata", "name"), name)


class _Namespace:
    """A namespace with a few Pods that are older than its labels."""

    def __init__(self, campaign: LibraryCampaign, rng: random.Random, name: str) -> None:
        self.campaign, self.rng, self.name = campaign, rng, name
        self.kubus, self.url = campaign.kubus, f"{NAMESPACES}/{name}"
        assert self.kubus.ask(Case("create", "POST", NAMESPACES), {"metadata": {"name": name}}).is_success
        self.kubus.cluster.settle()  # creates the ServiceAccount
        wanted = (generate_pod(rng, f"p{number}") for number in range(PODS_PER_NAMESPACE))
        created = (self.kubus.ask(Case("create", "POST", f"{self.url}/pods"), pod) for pod in wanted)
        self.pods = [response.json() for response in created if response.is_success]
        self.labels: dict[str, str] = {}

    def relabel(self, labels: dict[str, str], query: dict[str, str]) -> None:
        old = self.kubus.get(self.url)
        new = edited(old, ("metadata", "labels"), labels)
        ours = self.kubus.ask(Case("update", "PUT", self.url, query=query), new)
        self._compare(ours, {"object": new, "oldObject": old, "pods": self.pods}, f"relabel {labels}")
        if ours.is_success and not query:
            self.labels = labels

    def create(self) -> None:
        obj, path = generate_pod(self.rng, "new"), "/api/v1/namespaces/{}/pods"
        change = json.dumps(obj)
        if self.rng.random() < 0.15:
            template = edited(obj, ("metadata", "labels"), {"app": "a"})
            spec = {"selector": {"matchLabels": {"app": "a"}}, "template": template}
            obj, path = {"metadata": {"name": "new"}, "spec": spec}, "/apis/apps/v1/namespaces/{}/deployments"
        admitted = self.kubus.ask(Case("create", "POST", path.format(PRIVILEGED_NAMESPACE), query=DRY_RUN), obj)
        if admitted.is_success:
            ours = self.kubus.ask(Case("create", "POST", path.format(self.name), query=DRY_RUN), obj)
            self._compare(ours, {"object": admitted.json()}, f"create {path.rpartition('/')[2]} {change}")

    def update(self) -> None:
        old, update = self.rng.choice(self.pods), self.rng.choice(POLICY["updates"])
        new, subresource = edited(old, tuple(update["at"]), update["value"]), update.get("subresource", "")
        url = f"{self.url}/pods/{old['metadata']['name']}/{subresource}".rstrip("/")
        ours = self.kubus.ask(Case("merge", "PATCH", url, query=DRY_RUN, headers=PATCHES["merge"]), new)
        if ours.status != 422:  # validation precedes the plugin
            write = {"object": new, "oldObject": old, "subresource": subresource}
            self._compare(ours, write, f"update {update} of {json.dumps(old['spec'])}")

    def _compare(self, ours: Response, write: Json, change: str) -> None:
        theirs = self.campaign.libraries.ask(Case("admit", "POST", "/podsecurity"), write | {"labels": self.labels})
        warnings = tuple(each for each in ours.warnings if "PodSecurity" in each or each.startswith('299 - "p'))
        responses = [_outcome(ours, warnings), _outcome(theirs, theirs.warnings)]
        self.campaign.compare_responses("PodSecurity", responses, f"{self.labels} {change}")


def _outcome(response: Response, warnings: tuple[str, ...]) -> Response:
    """The warnings are the result of an admitted write."""
    return Response(200, json.dumps({"warnings": warnings}).encode()) if response.is_success else response


def run_pod_security(campaign: LibraryCampaign, seed: int, count: int) -> None:
    """Generate about `count` cases. Those with an invalid Pod are not counted."""
    rng = random.Random(f"{seed} pod security")
    for number in range(-(-count // CASES_PER_NAMESPACE)):
        namespace = _Namespace(campaign, rng, f"seed{seed}-{number}")
        namespace.relabel(generate_labels(rng), {})
        for _ in range(CASES_PER_NAMESPACE - 1):
            if (draw := rng.random()) < 0.1:
                namespace.relabel(generate_labels(rng, invalid_share=0.15), DRY_RUN)
            elif draw < 0.2 and namespace.pods:
                namespace.update()
            else:
                namespace.create()
