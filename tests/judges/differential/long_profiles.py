"""Gives Kubus and kube-scheduler the same KubeSchedulerConfiguration, and compares their plugins and placements.

kube-scheduler's verbose log has the merged plugins of each profile, and the total score of each node for each Pod.
"""

import contextlib
import json
import os
import ssl
import subprocess
import urllib.request
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest
import yaml

from kubus.api.scheduler_profiles import DEFAULT_PROFILE, InvalidProfilesError, parse_profiles, without_tuning
from kubus.cluster.up.plan import load_cluster
from kubus.harness import network
from kubus.simulation.cluster import InProcessCluster
from tests.actors.scheduler.objects import Object, configuration, disabling
from tests.actors.scheduler.random_policies import random_node, random_pod, random_profile
from tests.judges.differential.reference import Reference, entered, feature_set, need
from tests.support.polling import eventually

pytestmark = pytest.mark.long

SEED = int(os.environ.get("KUBUS_TEST_SEED", "0"))
PROFILES, NODES, PODS, MAX_RUNNING_PODS = 40, 9, 300, 25
MERGE = "application/merge-patch+json"
PODS_PATH = "/api/v1/namespaces/default/pods"
CLUSTER = "nodes: {m1: {roles: [state, apiserver, scheduler]}}\nscheduler: {config_file: scheduler.json}"
# These plugins, or their scores, are missing from some versions of kube-scheduler.
NEWER_FILTERS, NEWER_SCORES = {"NodeDeclaredFeatures"}, {"DynamicResources"}


@pytest.fixture(scope="module")
def reference() -> Iterator[Reference]:
    with contextlib.ExitStack() as stack:
        if os.geteuid() == 0:
            namespace = network.plain(f"kubus-test-{os.getpid()}-profiles")
            stack.callback(namespace.remove)
            stack.enter_context(entered(namespace.name))
        yield stack.enter_context(Reference())


@contextlib.contextmanager
def kube_scheduler(reference: Reference, file: Path, *flags: str) -> Iterator[subprocess.Popen[bytes]]:
    """The file gets a `clientConnection`, because --kubeconfig has no effect beside --config."""
    document = json.loads(file.read_text()) | {"clientConnection": {"kubeconfig": str(reference.kubeconfig)}}
    file.with_suffix(".connected").write_text(json.dumps(document))
    command = [need("kube-scheduler"), f"--config={file.with_suffix('.connected')}", "--logging-format=json", "-v=10"]
    with file.with_suffix(".log").open("wb") as log:
        process = subprocess.Popen([*command, "--secure-port=0", "--leader-elect=false", *flags], stderr=log)
    try:
        yield process
    finally:
        process.kill()
        process.wait()


def logged(file: Path, message: str, last_bytes: int = 1 << 20) -> list[Object]:
    with file.with_suffix(".log").open(errors="replace") as log:
        log.seek(max(0, file.with_suffix(".log").stat().st_size - last_bytes))
        lines = log.readlines()[1:]
    return [json.loads(line) for line in lines if message in line and line.endswith("}\n")]


def accepts(reference: Reference, file: Path, profiles: list[Object]) -> bool:
    file.write_text(json.dumps(configuration(*profiles)))
    with kube_scheduler(reference, file, f"--write-config-to={file}.out") as process:
        return process.wait(60) == 0


def test_the_defaults_of_kube_scheduler_are_accepted(reference: Reference, tmp_path: Path):
    assert accepts(reference, tmp_path / "scheduler.json", [{}])
    document, warnings = yaml.safe_load((tmp_path / "scheduler.json.out").read_text()), {}
    assert len(document["profiles"][0]["pluginConfig"]) >= 7
    (profile,) = parse_profiles(without_tuning(document, warnings.__setitem__)).values()
    assert list(warnings) == [("clientConnection",), ("leaderElection",)]
    assert profile.filters == DEFAULT_PROFILE.filters
    assert {name for name, _ in profile.weights.items() ^ DEFAULT_PROFILE.weights.items()} <= NEWER_SCORES


def test_plugins_and_weights_are_merged_alike(reference: Reference, tmp_path: Path):
    rng, file = Random(SEED), tmp_path / "scheduler.json"
    profiles = [{"schedulerName": "plain"}, *(random_profile(rng, f"s{number}") for number in range(5 * PROFILES))]
    assert accepts(reference, file, profiles), file.with_suffix(".log").read_text()[-2000:]
    merged = [line["Plugins"] for line in logged(file, "the scheduler starts to work with those plugins", 1 << 30)]
    for profile, plugins in zip(parse_profiles(configuration(*profiles)).values(), merged, strict=True):
        filters, post_filters, weights = (
            {plugin["Name"]: plugin["Weight"] for plugin in plugins[point]["Enabled"] or ()}
            for point in ("Filter", "PostFilter", "Score")
        )
        assert profile.filters - NEWER_FILTERS == filters.keys() - NEWER_FILTERS, profile.name
        assert profile.post_filters == post_filters.keys(), profile.name
        own = {name: weight for name, weight in profile.weights.items() if name in weights or name not in NEWER_SCORES}
        assert own == weights, profile.name


@pytest.mark.parametrize(
    "profiles",
    [
        [{"schedulerName": "a"}, {}],
        [{"schedulerName": "a"}] * 2,
        [disabling(multiPoint="*")],
        [{"plugins": {"score": {"enabled": [{"name": "NodePorts"}]}}}],
        [{"plugins": {"score": {"enabled": [{"name": "ImageLocality"}] * 2}}}],
        [{"plugins": {"multiPoint": {"enabled": [{"name": "Unknown"}]}}}],
        [{"pluginConfig": [{"name": "NodeResourcesFit", "args": {"scoringStrategy": {"type": "Most"}}}]}],
    ],
)
def test_both_reject_an_invalid_file(reference: Reference, tmp_path: Path, profiles: list[Object]):
    assert not accepts(reference, tmp_path / "scheduler.json", profiles)
    with pytest.raises(InvalidProfilesError):
        parse_profiles(configuration(*profiles))


class Both:
    """Sends each request to Kubus and to the reference."""

    def __init__(self, cluster: InProcessCluster, reference: Reference) -> None:
        self._cluster, self._reference = cluster, reference
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._tls.check_hostname, self._tls.verify_mode = False, ssl.CERT_NONE

    def request(self, method: str, path: str, body: Object | None = None) -> tuple[Object, Object]:
        kind = MERGE if method == "PATCH" else "application/json"
        reply = self._cluster.request(method, path, body, content_type=kind)
        assert reply.status < 300, reply.body
        self._cluster.settle()
        headers = {"Authorization": f"Bearer {self._reference.token}", "Content-Type": kind}
        data = body and json.dumps(body).encode()
        request = urllib.request.Request(self._reference.url + path, data, headers, method=method)
        with urllib.request.urlopen(request, context=self._tls) as response:
            return json.loads(reply.body), json.load(response)

    def schedule(self, pod: Object) -> list[str]:
        """Return the Pod's node in Kubus and in the reference, or "" where it is unschedulable."""

        def decided() -> list[str] | None:
            pods = self.request("GET", f"{PODS_PATH}/{pod['metadata']['name']}")
            is_decided = all(each["status"].get("conditions") for each in pods)
            return [each["spec"].get("nodeName", "") for each in pods] if is_decided else None

        self.request("POST", PODS_PATH, pod)
        return eventually(decided, "a decision of both schedulers")


@pytest.mark.timeout(900)
def test_pods_are_placed_alike(reference: Reference, tmp_path: Path):
    rng, file = Random(SEED), tmp_path / "scheduler.json"
    file.write_text(json.dumps(configuration(*(random_profile(rng, f"s{number}") for number in range(PROFILES)))))
    (tmp_path / "cluster.yaml").write_text(CLUSTER)
    config = load_cluster(tmp_path / "cluster.yaml").value
    with InProcessCluster(config=config, kubernetes_version=feature_set().version) as cluster:
        both = Both(cluster, reference)
        both.request("POST", "/api/v1/namespaces/default/serviceaccounts", {"metadata": {"name": "default"}})
        for node in (random_node(rng, number) for number in range(NODES)):
            both.request("POST", "/api/v1/nodes", node)
            both.request("PATCH", f"/api/v1/nodes/{node['metadata']['name']}", {"spec": node["spec"]})  # not-ready
        with kube_scheduler(reference, file):
            outcomes = _compare_placements(both, rng, file)
    print(outcomes)
    assert outcomes["same"] > PODS / 2 and outcomes["unschedulable"]


def _compare_placements(both: Both, rng: Random, file: Path) -> Counter[str]:
    """After a tie, the Pod is deleted, so that both clusters keep the same state.

    Pods with a host port are deleted together. Without NodePorts, two of them can share a node, and kube-scheduler
    considers the port free as soon as either is gone.
    """
    outcomes, running, with_port = Counter[str](), [], set()
    for name in (f"p{number}" for number in range(PODS)):
        pod = random_pod(rng, name, f"s{rng.randrange(PROFILES)}")
        own, expected = both.schedule(pod)
        if own != expected:
            lines = logged(file, "Calculated node's final score for pod")
            totals = {line["node"]: line["score"] for line in lines if line["pod"]["name"] == name}
            is_tie = totals.get(own) == totals[expected] if totals else own and expected and _has_no_scores(file, pod)
            scores = [line for line in logged(file, "Plugin scored node for pod") if line["pod"]["name"] == name]
            details = [(line["node"], line["plugin"], line["score"]) for line in scores]
            assert is_tie, f"Kubus chose {own!r} and the reference {expected!r} from {details} for {pod}"
        outcome = "tie" if own != expected else "same" if own else "unschedulable"
        outcomes[outcome] += 1
        running.append(name)
        with_port |= {name} if own and pod["spec"]["containers"][0]["ports"] else set()
        if outcome != "same" or len(running) > MAX_RUNNING_PODS:
            chosen = rng.choice(running) if outcome == "same" else name
            for gone in sorted(with_port & set(running)) if chosen in with_port else [chosen]:
                running.remove(gone)
                both.request("DELETE", f"{PODS_PATH}/{gone}?gracePeriodSeconds=0")
                eventually(lambda gone=gone: _has_seen_deletion(file, gone), "the deletion in kube-scheduler's log")
    return outcomes


def _has_no_scores(file: Path, pod: Object) -> bool:
    """kube-scheduler logs no totals for a profile without score plugins."""
    return not parse_profiles(json.loads(file.read_text()))[pod["spec"]["schedulerName"]].weights


def _has_seen_deletion(file: Path, name: str) -> bool:
    return any(line["pod"]["name"] == name for line in logged(file, "Delete event for"))
