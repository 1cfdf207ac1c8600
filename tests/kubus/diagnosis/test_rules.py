"""The rules for states that simulated nodes do not produce."""

import msgspec
import pytest

from kubus.api.meta import rfc3339
from kubus.api.objects.nodes import MANAGED_ATTACHMENTS_ANNOTATION
from kubus.api.pod_reports import (
    DENIALS_PATH,
    BlockedFlow,
    Denial,
    Inspection,
    Lookup,
    Notice,
    PodReport,
    ProbeDetails,
    Socket,
    Traffic,
)
from kubus.diagnosis.facts import Facts, MissingFactsError
from kubus.diagnosis.model import ContainerLog, missing
from kubus.diagnosis.resources import CRDS
from kubus.diagnosis.rules import diagnose

READY = [{"type": "Ready", "status": "True"}]
NODE = {"kind": "Node", "metadata": {"name": "w1"}, "status": {"conditions": READY}}
METADATA = {"name": "p", "namespace": "a", "uid": "1", "generation": 2}
PROBE = {"httpGet": {"path": "/up", "port": 81}}
BACK_OFF = {"waiting": {"reason": "CrashLoopBackOff"}}


def diagnosed(found, now_s=205, watched_s=None, **objects):
    answers = {}
    while True:
        try:
            return diagnose(found, Facts(now_s, answers, watched_s or {}))
        except MissingFactsError as error:
            answers |= {query: ({"nodes": [NODE]} | objects).get(query.resource, []) for query in error.queries}


def pod(state=None, *, ready=False, restarts=0, previous=None, **container):
    state = state or {"running": {"startedAt": rfc3339(200)}}
    status = {"name": "c", "ready": ready, "restartCount": restarts, "state": state, "lastState": previous}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": METADATA,
        "spec": {"nodeName": "w1", "restartPolicy": "Always", "containers": [{"name": "c", **container}]},
        "status": {"conditions": READY * ready, "containerStatuses": [status]},
    }


def ended(code, run_s=1, **fields):
    return {"terminated": {"exitCode": code, "startedAt": rfc3339(100), "finishedAt": rfc3339(100 + run_s), **fields}}


def event(reason, message):
    about = {"fieldPath": "spec.containers{c}"}
    return {"metadata": {"resourceVersion": "1"}, "involvedObject": about, "reason": reason, "message": message}


@pytest.mark.parametrize(
    ("code", "run_s", "restarts", "health"),
    [
        (3, 5, 1, "progressing"),
        (3, 1, 1, "working"),
        (0, 5, 1, "working"),
        (137, 60, 1, "working"),
        (137, 60, 5, "working"),
        (3, 60, 1, "working"),
        (3, 60, 2, "progressing"),
        (3, 60, 3, "failed"),
        (3, 1, 9, "working"),
    ],
)
def test_a_container_must_outlive_a_previous_run_that_crashed(code, run_s, restarts, health):
    assert diagnosed(pod(ready=True, restarts=restarts, previous=ended(code, run_s))).health == health


def test_a_restart_begins_a_new_observation_even_if_the_clock_of_the_cluster_is_ahead():
    watched_s = {("1", "c", "", 0): 3}
    assert diagnosed(pod(ready=True), 0, watched_s).is_working
    assert not diagnosed(pod(ready=True, restarts=1), 0, watched_s).is_working


def test_the_kubelet_overrules_a_ready_status():
    node = NODE | {"metadata": {"name": "w1", "annotations": {MANAGED_ATTACHMENTS_ANNOTATION: "true"}}}
    assert diagnosed(pod(ready=True), nodes=[node], runningpods=[{"items": [pod()]}]).is_working
    assert "container c has stopped" in str(diagnosed(pod(ready=True), nodes=[node], runningpods=[{"items": []}]))


def test_an_oom_kill_names_the_limit_and_the_log_of_the_failed_run():
    killed, resources = ended(137, reason="OOMKilled"), {"limits": {"memory": "8Mi"}}
    diagnosis = diagnosed(pod(BACK_OFF, restarts=2, previous=killed, resources=resources))
    assert diagnosis.health == "failed" and "memory limit of 8Mi" in str(diagnosis) and diagnosis.log.previous
    assert not diagnosed(pod(killed)).log.previous


@pytest.mark.parametrize("options", [{"ready": True}, {"state": BACK_OFF}])
def test_a_liveness_probe_is_the_cause_in_each_phase_of_the_loop(options):
    events = [event("Killing", "Container c failed liveness probe"), event("Unhealthy", "Liveness probe failed: 404")]
    diagnosis = diagnosed(pod(restarts=3, previous=ended(137, 60), livenessProbe=PROBE, **options), events=events)
    assert diagnosis.health == "failed" and "liveness probe (GET /up on port 81): 404" in str(diagnosis)


def test_a_readiness_probe_gets_time():
    events = [event("Unhealthy", "Readiness probe failed: refused")]
    healths = [diagnosed(pod(readinessProbe=PROBE), now_s, events=events).health for now_s in (230, 260)]
    assert healths == ["progressing", "failed"]


def test_a_missing_object_or_key_is_the_cause():
    variable = {"valueFrom": {"configMapKeyRef": {"name": "p", "key": "url"}}}
    found = pod({"waiting": {"reason": "CreateContainerConfigError"}}, env=[variable])
    assert str(diagnosed(found).causes[-1]) == "ConfigMap a/p: it does not exist"
    config = {"kind": "ConfigMap", "metadata": METADATA, "data": {"URL": ""}}
    assert diagnosed(found, configmaps=[config]).causes[-1].text == "it has no key url, only URL"


def test_a_pod_gets_time_for_a_late_object_and_then_for_the_retry():
    found = pod({"waiting": {"reason": "CreateContainerConfigError"}}, envFrom=[{"secretRef": {"name": "p"}}])
    found["metadata"] = METADATA | {"creationTimestamp": rfc3339(200)}
    secret = {"kind": "Secret", "metadata": METADATA | {"creationTimestamp": rfc3339(212)}}
    assert [diagnosed(found, now_s).health for now_s in (210, 220)] == ["progressing", "failed"]
    assert [diagnosed(found, now_s, secrets=[secret]).health for now_s in (220, 230)] == ["progressing", "failed"]


@pytest.mark.parametrize("state", [BACK_OFF, ended(1)])
def test_the_third_exit_is_a_failure(state):
    healths = [diagnosed(pod(state, restarts=restarts, previous=ended(1))).health for restarts in (1, 2)]
    assert healths == ["progressing", "failed"]


def test_a_frequent_readiness_probe_does_not_shorten_the_time_to_start():
    found, events = pod(readinessProbe=PROBE | {"periodSeconds": 1}), [event("Unhealthy", "Readiness probe failed: no")]
    assert [diagnosed(found, now_s, events=events).health for now_s in (250, 261)] == ["progressing", "failed"]


@pytest.mark.parametrize(
    ("lines", "excerpt"),
    [
        (("start", "bye"), "bye"),
        (("error: a", "KeyError: b"), "KeyError: b"),
        (("start", "IOException: a", "  at Log.error()", "  at main()"), "IOException: a"),
    ],
)
def test_the_excerpt_of_a_log_has_its_last_error_and_its_last_line(lines, excerpt):
    assert ContainerLog("a", "p", "c", False, lines).excerpt() == excerpt


def test_an_eviction_has_its_message():
    evicted = pod() | {"status": {"phase": "Failed", "reason": "Evicted", "message": "no disk"}}
    assert str(diagnosed(evicted)) == "Pod a/p has failed: Evicted: no disk"


@pytest.mark.parametrize(
    ("status", "health"),
    [
        ("text", "working"),
        ({"conditions": [1, {"type": []}], "phase": {}, "parents": 1}, "working"),
        ({"conditions": READY}, "working"),
        ({"conditions": READY, "observedGeneration": 1}, "progressing"),
        ({"conditions": [{"type": "Ready", "status": "False"}]}, "progressing"),
        ({"conditions": [{"type": "Stalled", "status": "True"}]}, "failed"),
    ],
)
def test_a_custom_resource_is_judged_by_its_conditions(status, health):
    assert diagnosed({"apiVersion": "a.io/v1", "kind": "Job", "metadata": METADATA, "status": status}).health == health


def test_a_custom_resource_follows_what_it_owns():
    owned = pod(BACK_OFF, restarts=2, previous=ended(3))
    owned["metadata"] = METADATA | {"creationTimestamp": "", "ownerReferences": [{"uid": "2"}]}
    diagnosis = diagnosed({"apiVersion": "a.io/v1", "kind": "Site", "metadata": METADATA | {"uid": "2"}}, pods=[owned])
    assert diagnosis.health == "failed" and diagnosis.causes[-1].subject == "Pod a/p"


def answer(record):
    return [msgspec.to_builtins(record)]


def probed(message, *listeners, **details):
    notice = Notice("c", "Unhealthy", f"Readiness probe failed: {message}", True, 260, 1, ProbeDetails(**details))
    return answer(PodReport(notices=(notice,), now=Inspection(270, tuple(Socket("TCP", *each) for each in listeners))))


@pytest.mark.parametrize(
    ("report", "health", "text"),
    [
        (probed("refused"), "progressing", "nothing listens on port 81/TCP"),
        (probed("statuscode: 503", ("::", 81)), "progressing", "503"),
        (probed("statuscode: 404", ("::", 81)), "failed", "404"),
        (probed("sh: curl: not found", exit_code=127), "failed", "not found"),
        (probed("", exit_code=1), "progressing", "exit status 1"),
        (probed("statuscode: 503", ("::", 81), body="db is down"), "progressing", "503: db is down"),
        (probed("refused", ("::", 81), redirect="https://a/"), "progressing", "redirected the probe to https://a/"),
        (probed("refused", ("0.0.0.0", 80)), "failed", "only on 0.0.0.0:80/TCP"),
        (probed("refused", ("::1", 81)), "failed", "loopback address [::1]:81"),
        (probed("Connection reset by peer", ("::", 81)), "progressing", "does not answer in the probe's scheme HTTP"),
        ([probed("refused")[0] | {"now": None, "is_late": True}], "progressing", "refused"),
    ],
)
def test_a_probe_fails_early_only_with_a_sign_of_a_mistake(report, health, text):
    diagnosis = diagnosed(pod(readinessProbe=PROBE), 270, podreport=report)
    assert diagnosis.health == health and text in str(diagnosis)
    assert diagnosed(pod(readinessProbe=PROBE), 501, podreport=report).health == "failed"


@pytest.mark.parametrize(("revision", "health"), [("a", "progressing"), ("b", "failed")])
def test_a_standby_has_not_failed_while_a_replica_of_its_revision_is_ready(revision, health):
    standby, leader = pod(readinessProbe=PROBE), pod(ready=True)
    standby["status"]["containerStatuses"][0]["started"] = True
    owned = METADATA | {"creationTimestamp": "", "ownerReferences": [{"uid": "2", "controller": True}]}
    for each, value in ((standby, "a"), (leader, revision)):
        each["metadata"] = owned | {"labels": {"controller-revision-hash": value}}
    assert diagnosed(standby, 9999, podreport=probed("refused"), pods=[standby, leader]).health == health


@pytest.mark.parametrize(("at_s", "is_cause"), [(50, False), (101, True)])
def test_the_kill_of_an_earlier_run_does_not_explain_an_exit(at_s, is_cause):
    report = PodReport(notices=(Notice("c", "Killing", "Container c failed liveness probe", False, at_s),))
    assert ("liveness" in str(diagnosed(pod(ended(1), livenessProbe=PROBE), podreport=answer(report)))) == is_cause


def test_a_worker_may_end_after_some_work():
    healths = [diagnosed(pod(BACK_OFF, restarts=5, previous=ended(0, run_s))).health for run_s in (1, 30)]
    assert healths == ["failed", "progressing"]


def with_traffic(traffic, **objects):
    found = pod()
    found["status"] |= {"podIP": "10.0.0.2", "podIPs": [{"ip": "10.0.0.2"}]}
    return str(diagnosed(found, podtraffic=answer(traffic), **objects))


@pytest.mark.parametrize(("dropped_s", "changed_s", "is_cause"), [(202, 9, True), (199, 9, False), (202, 203, False)])
def test_a_drop_counts_only_after_the_start_and_the_last_change_of_the_policy(dropped_s, changed_s, is_cause):
    flow = BlockedFlow("egress", "10.0.0.2", Socket("UDP", "10.96.0.10", 53), dropped_s)
    policy = {
        "metadata": METADATA | {"managedFields": [{"time": rfc3339(changed_s)}]},
        "spec": {"policyTypes": ["Egress"]},
    }
    text = with_traffic(Traffic((flow,)), **{"networkpolicies.networking.k8s.io": [policy]})
    assert ("NetworkPolicy a/p has dropped" in text) == is_cause


@pytest.mark.parametrize("is_resolved", [False, True])
def test_a_name_is_unresolved_only_if_every_search_domain_fails(is_resolved):
    lookups = [Lookup(f"x.invalid.{domain}", False, 201) for domain in ("a.svc.k", "svc.k", "k", "lan")]
    text = with_traffic(Traffic((), (*lookups, Lookup("x.invalid", is_resolved, 201)), "k"))
    assert text.partition("; ")[2] == ("" if is_resolved else "DNS has no address for x.invalid")


@pytest.mark.parametrize(("names", "has_advice"), [(["p"], True), (["p", "p.a.svc.k"], False)])
def test_a_program_that_ignores_the_search_domains_needs_the_full_name(names, has_advice):
    service = {"apiVersion": "v1", "kind": "Service", "metadata": METADATA, "spec": {"clusterIP": "10.96.0.2"}}
    text = with_traffic(Traffic((), tuple(Lookup(name, False, 201) for name in names), "k"), services=[service])
    assert ("use p.a.svc.k" in text) == has_advice


@pytest.mark.parametrize(("version", "health"), [({}, "working"), ({"subresources": {"status": {}}}, "progressing")])
def test_a_custom_resource_needs_the_status_that_its_kind_declares(version, health):
    crd = {"spec": {"group": "a.io", "names": {"kind": "Site"}, "versions": [{"name": "v1", **version}]}}
    assert (
        diagnosed({"apiVersion": "a.io/v1", "kind": "Site", "metadata": METADATA}, **{str(CRDS): [crd]}).health
        == health
    )


@pytest.mark.parametrize(("port", "health", "text"), [(80, "progressing", "works now"), (81, "failed", "no port 81")])
def test_a_crash_loop_has_not_failed_if_the_service_that_rejected_it_works_now(port, health, text):
    found, server = pod(BACK_OFF, restarts=3, previous=ended(1, reason="Error")), pod(ready=True)
    found["status"] |= {"podIP": "10.0.0.2", "podIPs": [{"ip": "10.0.0.2"}]}
    server["metadata"] = METADATA | {"name": "db", "labels": {"app": "db"}}
    spec = {"clusterIPs": ["10.96.0.9"], "selector": {"app": "db"}, "ports": [{"port": 80, "protocol": "TCP"}]}
    traffic = Traffic((BlockedFlow("service", "10.0.0.2", Socket("TCP", "10.96.0.9", port), 100.5),))
    service = {"kind": "Service", "metadata": METADATA, "spec": spec}
    diagnosis = diagnosed(found, podtraffic=answer(traffic), services=[service], pods=[server])
    assert diagnosis.health == health and text in str(diagnosis)


@pytest.mark.parametrize("is_open", [False, True])
def test_a_short_time_for_the_start_is_named_only_if_the_port_was_closed(is_open):
    notices = (
        Notice("c", "Killing", "Container c failed liveness probe, will be restarted", False, 1e12),
        Notice("c", "Unhealthy", "Liveness probe failed: no answer", True, 1e12),
    )
    report = PodReport(notices=notices, before_kill=Inspection(0, ((Socket("TCP", "::", 81),) if is_open else ())))
    killed = pod(BACK_OFF, restarts=2, previous=ended(3), livenessProbe=PROBE)
    text = str(diagnosed(killed, podreport=answer(report)))
    assert "failed its liveness probe" in text and ("s for the start" in text) != is_open


def test_whitespace_in_the_name_of_a_missing_object_is_visible():
    assert str(missing("Secret", "conns\n", "a").causes[0]) == r"Secret a/'conns\n': it does not exist"


def test_a_cron_job_whose_jobs_only_pile_up_is_not_working():
    cron_job = {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": METADATA, "spec": {"schedule": "* * * * *"}}
    status = {"active": [{"name": "a"}, {"name": "b"}]}
    assert diagnosed(cron_job | {"status": status}).health == "progressing"
    assert diagnosed(cron_job | {"status": status | {"lastSuccessfulTime": "2020-01-01T00:00:00Z"}}).is_working


def test_a_service_needs_only_one_declared_port():
    server = pod(ready=True)
    server["metadata"] = server["metadata"] | {"labels": {"app": "a"}}
    ports = [{"port": 9, "targetPort": "metrics", "protocol": "TCP"}, {"port": 80, "targetPort": 80, "protocol": "TCP"}]
    for count, health in ((1, "failed"), (2, "working")):
        spec = {"selector": {"app": "a"}, "ports": ports[:count], "publishNotReadyAddresses": True}
        service = {"apiVersion": "v1", "kind": "Service", "metadata": METADATA, "spec": spec}
        assert diagnosed(service, pods=[server]).health == health


def test_a_service_does_not_work_while_the_report_of_its_ports_is_late():
    server = pod(ready=True) | {"metadata": METADATA | {"labels": {"app": "a"}}}
    spec = {"selector": {"app": "a"}, "ports": [{"port": 80, "protocol": "TCP"}]}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": METADATA, "spec": spec}
    assert diagnosed(service, pods=[server], podreport=answer(PodReport())).is_working
    late = diagnosed(service, pods=[server], podreport=answer(PodReport(is_late=True)))
    assert late.health == "progressing" and "has not reported in time" in str(late)


def test_a_silent_proxy_is_named():
    assert "evidence is missing, because proxy@w1 did not report" in with_traffic(Traffic(silent=("proxy@w1",)))


@pytest.mark.parametrize(("at_s", "is_shown"), [(199, False), (201, True)])
def test_a_forbidden_request_counts_only_during_the_run(at_s, is_shown):
    denials = {DENIALS_PATH: answer({"1": Denial("cannot list pods", at_s)})}
    assert ("refused its request: cannot list pods" in str(diagnosed(pod(), **denials))) == is_shown


@pytest.mark.parametrize(("ports", "health"), [((80, 81), "progressing"), ((81,), "failed")])
def test_a_program_may_open_its_declared_ports_in_turn(ports, health):
    found = pod(readinessProbe=PROBE, ports=[{"containerPort": port} for port in ports])
    assert diagnosed(found, 270, podreport=probed("refused", ("::", 80))).health == health


@pytest.mark.parametrize(("runtime", "cause"), [("simulated://1", "serve no Ingresses"), ("docker://1", "ClassName")])
def test_an_ingress_without_an_address_blames_its_class_only_on_real_nodes(runtime, cause):
    ingress = {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": METADATA, "spec": {}}
    node = NODE | {"status": {"nodeInfo": {"containerRuntimeVersion": runtime}}}
    assert str(diagnosed(ingress, nodes=[node])).endswith(cause)


@pytest.mark.parametrize(("now_s", "health"), [(205, "progressing"), (230, "failed")])
def test_a_failed_mount_explains_why_lost_containers_stay_down(now_s, health):
    lost = pod(ended(137, reason="ContainerStatusUnknown"))
    unready = {"type": "Ready", "status": "False", "lastTransitionTime": rfc3339(200)}
    lost["status"] |= {"phase": "Running", "conditions": [unready]}
    diagnosis = diagnosed(lost, now_s, events=[event("FailedMount", "the data is missing")])
    assert diagnosis.health == health and "the data is missing" in str(diagnosis)


@pytest.mark.parametrize(
    ("listener", "declared", "health"),
    [
        (("::", 8080), [], "failed"),
        (("::1", 80), [80], "failed"),
        (("::", 9090), [80], "progressing"),
        ((), [], "progressing"),
    ],
)
def test_a_wrong_target_port_fails_at_once_unless_the_program_may_still_open_it(listener, declared, health):
    server = pod(ready=True, ports=[{"containerPort": port} for port in declared])
    server["metadata"] = METADATA | {"labels": {"app": "a"}}
    spec = {"selector": {"app": "a"}, "ports": [{"port": 80, "protocol": "TCP"}]}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": METADATA, "spec": spec}
    report = PodReport(now=Inspection(205, (Socket("TCP", *listener),) if listener else ()))
    assert diagnosed(service, pods=[server], podreport=answer(report)).health == health


@pytest.mark.parametrize(
    ("image", "policy", "ending"),
    [
        ("shop-api:v2", "IfNotPresent", "; the node has only shop-api:v1"),
        ("shop-api", "Always", "; the node has only shop-api:v1"),
        ("shop-api:v1", "Always", "; the node has this image, but the imagePullPolicy Always ignores it"),
        ("shop-apy:v1", "Never", "; the node has docker.io/library/shop-api:v1"),
        ("kubus.local/shop-api:v1", "Never", "; the node has docker.io/library/shop-api:v1"),
        ("postgres:17", "IfNotPresent", "ErrImagePull"),
    ],
)
def test_a_wrong_image_is_compared_with_those_of_the_node(image, policy, ending):
    images = [{"names": ["docker.io/library/shop-api@sha256:00", "docker.io/library/shop-api:v1"]}]
    found = pod({"waiting": {"reason": "ErrImagePull"}}, image=image, imagePullPolicy=policy)
    diagnosis = diagnosed(found, nodes=[NODE | {"status": NODE["status"] | {"images": images}}])
    assert diagnosis.causes[-1].text.endswith(ending)
