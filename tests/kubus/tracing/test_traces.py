"""Traces of the in-process cluster, compared with the writes that its datastore has stored."""

import cProfile
import json
import math
import os
import pstats
import re
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from kubus.api.config import ControllerConfig
from kubus.bus.address import node_of
from kubus.runtime import tracing
from kubus.runtime.messages import SpansRequest, TracingRequest
from kubus.simulation.setup import default_config
from kubus.tracing.collector import Collector
from kubus.tracing.model import NoTraceError
from kubus.tracing.reader import find_trace
from kubus.tracing.text import trace_lines
from tests.judges.conformance.pods import Space
from tests.kubus.tracing.rollouts import check_rollout, revision
from tests.processes.python.workloads import apply, workload
from tests.support.in_process_api import InProcessApi

DEPLOYMENTS = "deployments.apps"
APPS = ("alpha", "beta")
SHORT_LEASES = ControllerConfig(lease_duration_s=2, renew_deadline_s=1.5, retry_period_s=0.5)


def deploy(cluster, app, replicas=2, **pod_spec):
    spec = {"containers": [{"name": "main", "image": "app:1"}], **pod_spec}
    template = {"metadata": {"labels": {"app": app}}, "spec": spec}
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": app}}, "template": template}
    service = {"metadata": {"name": app}, "spec": {"selector": {"app": app}, "ports": [{"port": 80}]}}
    cluster.run(cluster.api.create("services", service, "default"))
    cluster.run(cluster.api.create(DEPLOYMENTS, {"metadata": {"name": app}, "spec": spec}, "default"))


def roll_out(cluster, app, version="2"):
    patch = {"spec": {"template": {"metadata": {"annotations": {"version": version}}}}}
    cluster.run(cluster.api.patch(DEPLOYMENTS, app, patch, "default"))


def switch(cluster, enabled):
    return cluster.run(Collector(cluster.bus, cluster.directory).switch(enabled))


def trace_of(cluster, target, namespace="default"):
    return cluster.run(find_trace(cluster.bus, cluster.directory, target, namespace))


def writes_after(cluster, before):
    return [(each.revision, each.key.rpartition("/")[2]) for each in cluster.feed.changes if each.revision > before]


def start_rollouts(cluster):
    """Deploy two applications, start a rollout of each, and return the revision before that."""
    for app in APPS:
        deploy(cluster, app)
    cluster.settle()
    before = cluster.feed.revision
    for app in APPS:
        roll_out(cluster, app)
    return before


def test_two_rollouts_at_once_each_have_their_own_writes(start_cluster):
    cluster = start_cluster(tracing=True)
    before = start_rollouts(cluster)
    cluster.settle()
    for app in APPS:
        trace = trace_of(cluster, f"deploy/{app}")
        check_rollout(trace, app, writes_after(cluster, before))
        assert (trace.root.name, trace.waiting_for, trace.gaps) == ("patch", (), ())
        assert {"endpoint-slice controller", "schedule", "sync"} <= {span.name for span in trace.spans}
        assert trace_of(cluster, trace.root.id) == trace


@pytest.mark.parametrize(
    "role",
    [
        "apiserver",
        "controller-manager",
        *(pytest.param(role, marks=pytest.mark.long) for role in ("state", "scheduler")),
    ],
)
@pytest.mark.sweep
def test_no_write_is_lost_in_a_failover(start_cluster, role):
    cluster = start_cluster(control_plane_nodes=3, nodes=1, controllers=SHORT_LEASES)
    switch(cluster, True)
    before = start_rollouts(cluster)
    (leader,) = cluster.leaders("controller-manager" if role == "apiserver" else role)
    victim = f"{role}@{node_of(leader)}"

    def kill_during_a_write(change):  # when the datastore has committed it, and has not yet responded
        if change.revision == before + 20:
            cluster.stop_actor(victim)

    cluster.observe(kill_during_a_write)
    cluster.world.run_until(lambda: cluster.feed.revision > before + 60, limit_s=60)
    assert victim not in cluster.actors and cluster.feed.revision > before + 60, "the others have taken over"
    cluster.start_actor(victim)
    cluster.settle()
    for app in APPS:
        trace = trace_of(cluster, f"deployment/{app}")
        check_rollout(trace, app, writes_after(cluster, before))
        assert trace.waiting_for == ()
        lost = [victim] if role in ("controller-manager", "scheduler") else []
        assert [gap.partition(" ")[0] for gap in trace.gaps] == lost


def test_batches_keep_the_cause_of_each_item(start_cluster):
    cluster = start_cluster(nodes=1, tracing=True)
    before = cluster.feed.revision
    for app in APPS:
        deploy(cluster, app, replicas=8)
    cluster.settle()
    senders = {
        name for name, methods in cluster.actors["apiserver@m1"].server.traffic.items() if "api.batch" in methods
    }
    assert {"controller-manager@m1", "scheduler@m1"} <= senders
    for app in APPS:
        of_service = {int(span.details.get("revision", 0)) for span in trace_of(cluster, f"service/{app}").spans}
        writes = [write for write in writes_after(cluster, before) if write[0] not in of_service]
        check_rollout(trace_of(cluster, f"deployment/{app}"), app, writes)


def test_a_newer_change_takes_over_and_the_older_trace_names_it(start_cluster):
    cluster = start_cluster(nodes=1, tracing=True)
    deploy(cluster, "alpha")
    cluster.settle()
    before = cluster.feed.revision
    cluster.pause("controller-manager@m1")
    roll_out(cluster, "alpha", "2")
    older = trace_of(cluster, "deployment/alpha")
    assert older.waiting_for == ("Deployment default/alpha: its controller has not observed generation 2.",)
    assert older.gaps[0].startswith("controller-manager@m1 did not respond")
    roll_out(cluster, "alpha", "3")
    cluster.resume("controller-manager@m1")
    cluster.settle()
    newer, older = trace_of(cluster, "deployment/alpha"), trace_of(cluster, older.root.id)
    of_older = {revision(span) for span in older.spans if span.kind == "commit"}
    check_rollout(newer, "alpha", [write for write in writes_after(cluster, before) if write[0] not in of_older])
    assert len(older.spans) < len(newer.spans) and newer.root.id in older.gaps[0]


def test_an_unfinished_change_says_what_it_waits_for(start_cluster):
    cluster = start_cluster(nodes=1, tracing=True)
    deploy(cluster, "alpha", replicas=1, nodeSelector={"disk": "ssd"})
    cluster.settle()
    of_deployment, of_pod = trace_of(cluster, "deployment/alpha").waiting_for
    assert of_deployment == "Deployment default/alpha: the rollout is not complete, and 0 of 1 Pods are ready."
    assert "│   0/1 nodes are available" in str(trace_of(cluster, "deployment/alpha"))
    assert "cannot be scheduled: 0/1 nodes are available: 1 node(s) didn't match" in of_pod
    cluster.run(cluster.api.patch("nodes", "w1", {"metadata": {"labels": {"disk": "ssd"}}}))
    cluster.settle()
    trace = trace_of(cluster, "deployment/alpha")
    assert trace.waiting_for == ()
    critical = [(span.name, span.details.get("node")) for span in trace.spans if span.is_critical]
    assert "w1 has the highest score; 1/1 nodes fit" in str(trace) and " = NodeResourcesFit " in str(trace)
    assert ("schedule", "w1") in critical and ("sync", None) in critical and len(critical) < len(trace.spans)


def test_a_folded_trace_fits_the_screen_and_shows_where_the_time_went(start_cluster):
    cluster = start_cluster(nodes=1, tracing=True)
    apply(cluster, workload("Deployment", replicas=2, minReadySeconds=4))
    cluster.advance(6)
    trace = trace_of(cluster, "deployment/web")
    lines = trace_lines(trace, screen=os.terminal_size((80, 24)))
    assert sum(math.ceil(len(line) / 80) for line in lines) < 24 < len(trace_lines(trace))
    assert lines[0] == "Deployment default/web is working: it has 2 available Pods"
    assert "only simulated" in lines[1]
    assert re.match(r"Time: [34]\.\d+ s wait for .*minReadySeconds;", lines[4])
    assert any(line.startswith("*") and "wait for" in line for line in lines) and "--all" in lines[-1]


def test_custom_actors_are_traced_and_no_value_is_recorded(start_cluster):
    config = default_config(1, 1)
    worker = replace(config.nodes["w1"], actors={"copier": "traced_actors:Copier", "stamper": "traced_actors:Stamper"})
    programs = [str(Path(__file__).with_name("programs"))]
    config = replace(config, nodes=config.nodes | {"w1": worker}, python_path=programs, tracing=True)
    cluster = start_cluster(msgspec.json.encode(config).decode())
    subjects = [{"kind": "User", "name": f"kubus:{role}"} for role in worker.actors]
    binding = {"metadata": {"name": "edit"}, "roleRef": {"kind": "ClusterRole", "name": "edit"}, "subjects": subjects}
    cluster.run(cluster.api.create("clusterrolebindings.rbac.authorization.k8s.io", binding))
    cluster.settle()
    source = {"metadata": {"name": "login", "labels": {"copy": ""}}, "data": {"password": "hunter2"}}
    cluster.run(cluster.api.create("configmaps", source, "default"))
    cluster.settle()
    trace = trace_of(cluster, "secret/login")
    assert [(span.actor, span.name, span.object) for span in trace.spans if span.kind != "commit"] == [
        ("apiserver@m1", "create", "configmaps/login"),
        ("copier@w1", "reconcile", "login"),
        ("apiserver@m1", "patch", "secrets/login"),
        ("copier@w1", "call stamper stamp", ""),
        ("stamper@w1", "method stamp", ""),
        ("apiserver@m1", "patch", "configmaps/login-stamp"),
    ]
    buffers = [
        cluster.run(cluster.bus.request(cluster.directory.control(name), SpansRequest())) for name in cluster.actors
    ]
    assert "secrets/login" in repr(buffers) and "hunter2" not in repr(buffers) and "aHVudGVyMg" not in repr(buffers)


def test_the_traceparent_of_a_client_is_continued(start_cluster):
    cluster = start_cluster(nodes=1, tracing=True)
    trace_id, parent_id = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
    client = Space(InProcessApi(cluster, {"traceparent": f"00-{trace_id}-{parent_id}-01"}), "")
    client.create("namespaces", {"metadata": {"name": "shop"}})
    cluster.settle()
    trace = trace_of(cluster, trace_id)
    assert trace.root.parent_id == parent_id and {span.trace_id for span in trace.spans} == {trace_id}
    assert trace_of(cluster, "sa/default", "shop") == trace_of(cluster, "ns/shop") == trace


def test_messages_when_nothing_was_recorded(start_cluster):
    cluster = start_cluster(nodes=1)
    deploy(cluster, "alpha", replicas=1)
    with pytest.raises(NoTraceError, match=r"tracing is off.*`kubus trace --on`"):
        trace_of(cluster, "deployment/alpha")
    cluster.settle()
    switch(cluster, True)
    with pytest.raises(NoTraceError, match="no change to deployment/alpha in the namespace default was recorded"):
        trace_of(cluster, "deployment/alpha")
    with pytest.raises(NoTraceError, match="^deployment/alhpa does not exist in the namespace default"):
        trace_of(cluster, "deployment/alhpa")
    with pytest.raises(NoTraceError, match="doesn't have a resource type"):
        trace_of(cluster, "deploymnet/alpha")
    with pytest.raises(ValueError, match="TYPE/NAME"):
        trace_of(cluster, "alpha")
    cluster.run(cluster.bus.request(cluster.directory.control("kubelet@w1"), TracingRequest(False)))
    roll_out(cluster, "alpha")
    cluster.settle()
    assert trace_of(cluster, "deploy/alpha").gaps == ("kubelet@w1 has tracing turned off, so its steps are missing.",)
    switch(cluster, False)
    cluster.kill("scheduler@m1")
    cluster.settle()
    assert set(switch(cluster, None).values()) == {False}


def test_full_buffers_drop_the_oldest_spans_and_the_trace_says_so(start_cluster, monkeypatch):
    monkeypatch.setattr(tracing, "MAX_SPANS", 40)
    cluster = start_cluster(nodes=1, tracing=True)
    follower = Collector(cluster.bus, cluster.directory)
    cluster.run(follower.collect())
    began_s = cluster.client_process.wall()
    deploy(cluster, "alpha")
    cluster.settle()
    assert "dropped" in trace_of(cluster, "deployment/alpha").gaps[0]
    cluster.run(follower.collect())
    assert "state@m1 has dropped old spans from its full buffer, so steps may be missing." in follower.gaps(began_s)
    assert "state@m1" in follower.overrun


def test_a_follower_gets_each_span_once_and_in_the_same_place(start_cluster):
    cluster = start_cluster(nodes=1, tracing=True)
    follower, followed = Collector(cluster.bus, cluster.directory), []
    deploy(cluster, "alpha")
    for pause_s in [0.001] * 40 + [5]:
        cluster.advance(pause_s)
        followed += [span for span in cluster.run(follower.collect()) if span.end_s is not None]
    at_once = cluster.run(Collector(cluster.bus, cluster.directory).collect())
    assert sorted((s.id, s.parent_id or "", s.trace_id) for s in followed) == sorted(
        (s.id, s.parent_id or "", s.trace_id) for s in at_once
    )


def test_the_same_seed_gives_the_same_trace(start_cluster):
    def run():
        cluster = start_cluster(nodes=1, tracing=True)
        deploy(cluster, "alpha", replicas=1)
        cluster.settle()
        return str(trace_of(cluster, "deployment/alpha")), cluster.trace_hash

    assert run() == run()


def test_tracing_adds_almost_no_calls_while_it_is_off(start_cluster):
    cluster = start_cluster(nodes=1)
    with cProfile.Profile() as profile:
        deploy(cluster, "alpha", replicas=10)
        cluster.settle()
    stats = pstats.Stats(profile)
    own = {key[2]: row[1] for key, row in stats.stats.items() if key[0].endswith("/runtime/tracing.py")}
    assert 0 < sum(own.values()) < stats.total_calls / 1000, json.dumps(own)
    assert own.keys().isdisjoint({"step", "record", "encode_cause"})


@pytest.mark.parametrize(
    ("policy", "exit_code"), [("Never", "0"), ("OnFailure", "0"), ("Never", "1"), ("OnFailure", "1")]
)
def test_a_trace_follows_a_job_to_its_end(start_cluster, policy, exit_code):
    cluster = start_cluster(nodes=1, tracing=True)
    annotations = {"simulated.kubus.dev/run-seconds": "3", "simulated.kubus.dev/exit-code": exit_code}
    template = workload("Deployment", annotations=annotations)["spec"]["template"]
    template["spec"]["restartPolicy"] = policy
    spec = {"completions": 2, "backoffLimit": 1, "template": template}
    cluster.run(cluster.api.create("jobs.batch", {"metadata": {"name": "two"}, "spec": spec}, "default"))
    cluster.advance(30)
    job, trace = cluster.run(cluster.api.get("jobs.batch", "two", "default")), trace_of(cluster, "job/two")
    assert job["status"]["conditions"][-1]["type"] == ("Complete" if exit_code == "0" else "Failed")
    assert job["metadata"]["resourceVersion"] in {span.details.get("revision") for span in trace.spans}
    assert str(trace).startswith(f"{trace.diagnosis}\n\nChange ")
