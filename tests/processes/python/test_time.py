"""Advancing the time of one simulated cluster.

Real time also passes during a test, by an unknown amount. Delays are therefore hours long, and margins are minutes.
"""

import base64
import datetime
import itertools
import shutil
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

import kubus
from kubus.api.meta import parse_time
from kubus.runtime.cluster_time import OFFSET_FILE
from kubus.testing.cluster import Cluster
from tests.support import installed
from tests.support.pages import examples, words_of
from tests.support.polling import eventually

pytestmark = [pytest.mark.processes, pytest.mark.timeout(600)]
HOUR, DAY, MARGIN_S = 3600, 86400, 300
CONFIG = """
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
  w1: {roles: [kubelet], runtime: simulated, actors: {timed: "timed_actors:Timed", ticker: "ticker:Ticker"}}
"""
ADMIN_BINDING = {
    "apiVersion": "rbac.authorization.k8s.io/v1",
    "kind": "ClusterRoleBinding",
    "metadata": {"name": "timed"},
    "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"},
    "subjects": [{"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "kubus:timed"}],
}

Object = dict[str, Any]


class PatientCluster(Cluster):
    """Allows for a loaded machine."""

    def advance_time(self, seconds: float, *, timeout_s: float = 300.0) -> datetime.datetime:
        return super().advance_time(seconds, timeout_s=timeout_s)


@pytest.fixture(scope="module")
def started(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    project = tmp_path_factory.mktemp("project")
    shutil.copy(Path(__file__).with_name("timed_actors.py"), project)
    (project / "ticker.py").write_text(*examples("time.md", "Timers of a custom actor"))
    (project / "cluster.yaml").write_text(CONFIG + f"python_path: [{project}]")
    cluster = PatientCluster(real=False, config=project / "cluster.yaml", root=project)
    try:
        cluster.apply(ADMIN_BINDING)
        cluster.keep()
        yield cluster
    finally:
        cluster.end()


@pytest.fixture
def cluster(started: Cluster) -> Cluster:
    started.clean()
    return started


def manifest(api_version: str, kind: str, name: str, spec: Object) -> Object:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name, "namespace": "default"}, "spec": spec}


def template(name: str, behavior: dict[str, str], **spec: Any) -> Object:
    annotations = {f"simulated.kubus.dev/{rule}": value for rule, value in behavior.items()}
    container = {"name": "main", "image": "busybox", "resources": {"requests": {"cpu": "10m"}}}
    return {
        "metadata": {"labels": {"app": name}, "annotations": annotations},
        "spec": {"containers": [container], **spec},
    }


def pod(name: str, behavior: dict[str, str], **spec: Any) -> Object:
    made = template(name, behavior, **spec)
    made["metadata"] |= {"name": name, "namespace": "default"}
    return {"apiVersion": "v1", "kind": "Pod", **made}


def job(name: str, behavior: dict[str, str], **spec: Any) -> Object:
    return manifest("batch/v1", "Job", name, {"template": template(name, behavior, restartPolicy="Never"), **spec})


def deployment(name: str, pods: Object, **spec: Any) -> Object:
    return manifest(
        "apps/v1", "Deployment", name, {"selector": {"matchLabels": {"app": name}}, "template": pods, **spec}
    )


def timed(name: str, **data: str) -> Object:
    metadata = {"name": name, "namespace": "default", "labels": {"timed": "yes"}}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}


def names(cluster: Cluster, resource: str) -> set[str]:
    return {found["metadata"]["name"] for found in cluster.objects(resource, "default")}


def true_conditions(found: Object) -> dict[str, str]:
    conditions = found["status"].get("conditions", ())
    return {each["type"]: each.get("reason", "") for each in conditions if each["status"] == "True"}


def state_of(cluster: Cluster, actor: str) -> Object:
    return cluster.call(actor, "control.inspect")["state"]


def post(cluster: Cluster, resource: str, body: Object, **options: Any) -> Object:
    return cluster._with_api(lambda api: api.create(resource, body, **options))


def run_kubus(cluster: Cluster, *words: str) -> subprocess.CompletedProcess[str]:
    command, directory = installed.command(*words), installed.WORKING_DIRECTORY
    return subprocess.run(command, env=cluster.environment(), cwd=directory, capture_output=True, text=True)


def steps_of_advance(cluster: Cluster, seconds: float) -> int:
    return len(list(cluster.stream("supervisor", "advance_time", {"seconds": seconds, "timeout_s": 300})))


@pytest.mark.long
def test_a_day_of_an_hourly_cron_job_has_all_its_jobs_on_time(cluster):
    now_s = cluster.advance_time(0).timestamp()
    cluster.advance_time((HOUR / 2 - now_s) % HOUR)
    leases = {each["metadata"]["name"]: each["spec"] for each in cluster.objects("leases.coordination.k8s.io")}
    (example,), scope = examples("time.md", "In a test"), {}
    exec(example, scope)
    scope["test_report_runs_every_hour"](cluster)

    jobs = cluster.objects("jobs.batch")
    created = sorted(parse_time(each["metadata"]["creationTimestamp"]) for each in jobs)
    assert [at_s // HOUR - created[0] // HOUR for at_s in created] == list(range(24))
    for each in jobs:
        due_s = parse_time(each["metadata"]["annotations"]["batch.kubernetes.io/cronjob-scheduled-timestamp"])
        assert due_s <= parse_time(each["status"]["startTime"]) <= parse_time(each["status"]["completionTime"])
        assert parse_time(each["status"]["completionTime"]) < due_s + MARGIN_S
    assert true_conditions(cluster.get("nodes", "w1", None)).keys() == {"Ready"}
    for lease in cluster.objects("leases.coordination.k8s.io"):
        assert lease["spec"] | {"renewTime": ""} == leases[lease["metadata"]["name"]] | {"renewTime": ""}
        assert parse_time(lease["spec"]["renewTime"]) > created[-1]
    events = [parse_time(each["lastTimestamp"]) for each in cluster.objects("events")]
    assert events and min(events) >= created[-1]


def test_a_reset_restores_a_deleted_job_until_its_ttl_has_ended_in_the_clusters_time(cluster):
    cluster.apply(job("kept", {}, ttlSecondsAfterFinished=HOUR))
    eventually(lambda: "completionTime" in cluster.get("jobs", "kept")["status"], "the Job has completed")
    cluster.keep()
    cluster.delete("jobs", "kept", propagation="Background")
    cluster.clean()
    assert [each["metadata"]["name"] for each in cluster.objects("jobs")] == ["kept"]
    cluster.advance_time(2 * HOUR)
    eventually(lambda: not cluster.objects("jobs") and not cluster.objects("pods"), "the Job has expired")
    cluster.clean()  # would time out if it kept restoring what the controller deletes
    assert not cluster.objects("jobs")
    cluster.keep()


def test_deadlines_ttls_and_grace_periods_end_when_they_are_due(cluster):
    slow_stop = pod("slow-stop", {"stop-seconds": str(DAY)}, terminationGracePeriodSeconds=HOUR)
    tolerations = [{"key": "drain", "effect": "NoExecute", "operator": "Exists", "tolerationSeconds": HOUR}]
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "no-kubelet"}}
    for each in (
        job("ttl", {}, ttlSecondsAfterFinished=HOUR),
        job("deadline", {"run-seconds": str(DAY)}, activeDeadlineSeconds=HOUR),
        pod("deadline", {}, activeDeadlineSeconds=HOUR),
        slow_stop,
        deployment("min-ready", template("min-ready", {}), minReadySeconds=HOUR, progressDeadlineSeconds=DAY),
        deployment("stuck", template("stuck", {}, nodeSelector={"no": "node"}), progressDeadlineSeconds=HOUR),
        node | {"spec": {"taints": [{"key": "drain", "effect": "NoExecute"}]}},
        pod(
            "tolerant",
            {},
            nodeName="no-kubelet",
            tolerations=[*tolerations, {"key": "node.kubernetes.io/unreachable", "operator": "Exists"}],
        ),
    ):
        cluster.apply(each)
    cluster.advance_time(10)
    cluster.delete("pods", "slow-stop")

    def observe() -> dict[str, bool]:
        return {
            "Job TTL": "ttl" not in names(cluster, "jobs.batch"),
            "Job deadline": "Failed" in true_conditions(cluster.get("jobs.batch", "deadline")),
            "Pod deadline": cluster.get("pods", "deadline")["status"].get("reason") == "DeadlineExceeded",
            "grace period": "slow-stop" not in names(cluster, "pods"),
            "minReadySeconds": "Available" in true_conditions(cluster.get("deployments.apps", "min-ready")),
            "progress deadline": "Progressing" not in true_conditions(cluster.get("deployments.apps", "stuck")),
            "toleration": "deletionTimestamp" in cluster.get("pods", "tolerant")["metadata"],
        }

    cluster.advance_time(HOUR - MARGIN_S)
    assert [name for name, has_happened in observe().items() if has_happened] == []
    assert {each["status"] for each in cluster.get("nodes", "no-kubelet", None)["status"]["conditions"]} == {"Unknown"}
    cluster.advance_time(2 * MARGIN_S)
    assert [name for name, has_happened in observe().items() if not has_happened] == []


def test_jobs_and_containers_back_off(cluster):
    cluster.apply(job("failing", {"exit-code": "1"}, backoffLimit=4))
    cluster.apply(pod("crashing", {"run-seconds": "1", "exit-code": "1"}))
    cluster.advance_time(800)
    assert true_conditions(cluster.get("jobs.batch", "failing"))["Failed"] == "BackoffLimitExceeded"
    pods = cluster.objects("pods", label_selector="app=failing")
    created = sorted(parse_time(each["metadata"]["creationTimestamp"]) for each in pods)
    gaps = [after - before for before, after in itertools.pairwise(created)]
    assert all(gap >= backoff_s for gap, backoff_s in zip(gaps, (10, 20, 40, 80), strict=True))
    assert cluster.get("pods", "crashing")["status"]["containerStatuses"][0]["restartCount"] in (6, 7)


def test_an_autoscaler_keeps_its_window_and_idle_loops_cause_no_steps(cluster):
    target = {
        "type": "Resource",
        "resource": {"name": "cpu", "target": {"type": "AverageValue", "averageValue": "10m"}},
    }
    spec = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
        "maxReplicas": 2,
        "metrics": [target],
        "behavior": {"scaleDown": {"stabilizationWindowSeconds": 900}},
    }
    cluster.apply(deployment("web", template("web", {"cpu": "50m"})))
    cluster.apply(manifest("autoscaling/v2", "HorizontalPodAutoscaler", "web", spec))
    cluster.apply(pod("unschedulable", {}, nodeSelector={"no": "node"}))
    cluster.apply(manifest("v1", "ResourceQuota", "quota", {"hard": {"pods": "10"}}))
    cluster.advance_time(2 * HOUR)
    assert cluster.get("deployments.apps", "web")["spec"]["replicas"] == 2
    assert steps_of_advance(cluster, 5 * DAY) < 500  # the autoscaler alone has 28,800 periods

    cluster.apply(deployment("web", template("web", {"cpu": "1m"})))
    cluster.advance_time(900 - MARGIN_S)
    assert cluster.get("deployments.apps", "web")["spec"]["replicas"] == 2
    cluster.advance_time(2 * MARGIN_S)
    assert cluster.get("deployments.apps", "web")["spec"]["replicas"] == 1


def test_the_timers_of_custom_actors_follow(cluster):
    ticks = len(state_of(cluster, "ticker")["ticks"])
    cluster.apply(timed("requeued", requeue=str(12 * DAY)))
    cluster.apply(timed("sleeping", sleep=str(12 * DAY)))
    cluster.advance_time(30 * DAY)
    calls = state_of(cluster, "timed")["calls"]
    for key, count in (("default/requeued", 2), ("default/sleeping", 1)):
        assert [round((after - before) / HOUR) for before, after in itertools.pairwise(calls[key])] == [12 * 24] * count
    assert len(state_of(cluster, "ticker")["ticks"]) > ticks


def test_settle_waits_for_short_delays_but_not_for_long_or_idle_ones(cluster):
    (example,), scope = examples("time.md", "Wait until the cluster has settled"), {}
    exec(example, scope)
    scope["test_no_pod_runs_on_a_missing_disk_type"](cluster)

    cluster.advance_time(HOUR)
    offset = (cluster.data_dir / OFFSET_FILE).read_text()
    cluster.apply([timed("short", countdown="3"), timed("long", requeue=str(HOUR)), timed("idle", requeue="1")])
    cluster.apply(deployment("web", template("web", {}), replicas=3))
    cluster.settle()
    assert cluster.get("deployments.apps", "web")["status"]["availableReplicas"] == 3
    assert cluster.get("configmaps", "short")["data"] == {"countdown": "0"}
    assert len(state_of(cluster, "timed")["calls"]["default/long"]) == 1
    assert (cluster.data_dir / OFFSET_FILE).read_text() == offset


def test_settle_times_out_while_objects_keep_changing(cluster):
    with pytest.raises(ValueError, match="the timeout must be positive"):
        cluster.settle(timeout_s=0)
    cluster.apply(timed("endless", countdown="1000000"))
    with pytest.raises(TimeoutError, match=r"timed out after 0.5 s: .*\n  \S+@"):
        cluster.settle(timeout_s=0.5)


def test_a_timeout_names_what_keeps_the_cluster_busy(cluster):
    cluster.settle()  # the error lists only a few reasons, which the work of the reset could use up
    cluster.apply(timed("stuck", stuck="yes"))
    eventually(lambda: "default/stuck" in state_of(cluster, "timed")["calls"], "the key is in progress")
    with pytest.raises(TimeoutError, match=r"advanced 0 of 60 s(?s:.*)timed@w1: worker .* is processing default/stuck"):
        cluster.advance_time(60, timeout_s=0.1)


def test_interrupted_and_concurrent_advances_leave_one_time(cluster):
    cluster.apply(timed("frequent", requeue="60"))
    start = cluster.advance_time(0)
    progress = cluster.stream("supervisor", "advance_time", {"seconds": 1000 * DAY, "timeout_s": 300})
    assert len(list(itertools.islice(progress, 3))) == 3
    progress.close()
    cluster.delete("configmaps", "frequent")

    def advance_on_own_connection(seconds: float) -> datetime.datetime:
        with kubus.connect(cluster.data_dir) as connection:
            return connection.advance_time(seconds, timeout_s=300)

    with ThreadPoolExecutor() as threads:
        end = max(threads.map(advance_on_own_connection, [DAY, DAY]))
    assert (end - start).days == 2
    assert 0 <= state_of(cluster, "timed")["now"] - end.timestamp() < MARGIN_S


def test_after_years_the_reset_works_tokens_expire_and_certificates_stay_usable(cluster):
    cluster.apply(deployment("web", template("web", {})))
    cluster.advance_time(11 * 365 * DAY)  # beyond the lifetime of the cluster's CA
    cluster.clean()
    assert names(cluster, "pods") == set()

    request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {"expirationSeconds": HOUR}}
    issued = post(cluster, "serviceaccounts", request, namespace="default", name="default", subresource="token")
    review = request | {"kind": "TokenReview", "spec": {"token": issued["status"]["token"]}}
    cluster.advance_time(HOUR - MARGIN_S)
    assert post(cluster, "tokenreviews.authentication.k8s.io", review)["status"].get("authenticated")
    cluster.advance_time(MARGIN_S)
    assert not post(cluster, "tokenreviews.authentication.k8s.io", review)["status"].get("authenticated")

    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name.from_rfc4514_string("CN=ada"))
    pem = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256()).public_bytes(
        serialization.Encoding.PEM
    )
    spec = {
        "request": base64.b64encode(pem).decode(),
        "signerName": "kubernetes.io/kube-apiserver-client",
        "usages": ["client auth"],
    }
    cluster.apply(
        {
            "apiVersion": "certificates.k8s.io/v1",
            "kind": "CertificateSigningRequest",
            "metadata": {"name": "ada"},
            "spec": spec,
        }
    )
    cluster.kubectl("certificate", "approve", "ada")
    cluster.settle()
    signed = cluster.get("certificatesigningrequests.certificates.k8s.io", "ada", None)["status"]["certificate"]
    assert x509.load_pem_x509_certificate(base64.b64decode(signed)).not_valid_before_utc.timestamp() < time.time()


def test_the_commands_advance_and_show_the_time_and_reject_bad_input(cluster):
    before = cluster.advance_time(0).timestamp()
    for line in examples("time.md", "From the command line")[0].splitlines():
        done = run_kubus(cluster, *words_of(line))
        assert done.returncode == 0, done.stderr
        assert 1.5 * HOUR - 1 <= parse_time(done.stdout.split()[4]) - before < 1.5 * HOUR + MARGIN_S
    assert "not a duration" in run_kubus(cluster, "time", "advance", "1 week").stderr
    for seconds, message in ((-1, "only move forward"), (float("nan"), "finite"), (200 * 365 * DAY, "100 years")):
        with pytest.raises(ValueError, match=message):
            cluster.advance_time(seconds)


def test_restarted_actors_new_nodes_and_a_restarted_cluster_keep_the_time(cluster):
    for actor in ("controller-manager", "apiserver", "timed"):
        cluster.kill(actor)
    end_s = cluster.advance_time(30 * DAY).timestamp()
    cluster.kill("timed")
    assert run_kubus(cluster, "node", "add", "w2", "--like", "w1").returncode == 0
    assert parse_time(cluster.get("nodes", "w2", None)["status"]["conditions"][0]["lastHeartbeatTime"]) >= int(end_s)

    assert run_kubus(cluster, "down").returncode == 0
    offset_file = cluster.data_dir / OFFSET_FILE
    offset = offset_file.read_text()
    offset_file.write_text("inf")
    assert "time-offset must contain the seconds" in run_kubus(cluster, "up", "--detach").stderr
    offset_file.write_text(offset)
    offset_file.chmod(0o600)  # as after a fork with the umask 077
    cluster._launched.up()
    assert offset_file.stat().st_mode & 0o777 == 0o644
    assert state_of(cluster, "timed@w1")["now"] > end_s
    cluster.apply(job("later", {}))
    cluster.advance_time(60)
    assert parse_time(cluster.get("jobs.batch", "later")["status"]["completionTime"]) >= int(end_s)
