"""A paused controller does nothing until it is resumed, while the others go on."""

import pytest

from kubus.actors.controller_manager.messages import PauseControllerRequest, ResumeControllerRequest
from kubus.bus import Refused
from kubus.runtime.messages import HealthRequest

ACTOR = "controller-manager@m1"
CONFIG = "nodes: {m1: {roles: [state, apiserver, controller-manager]}}"
TEMPLATE = {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "web", "image": "web"}]}}
SPEC = {"selector": {"matchLabels": {"app": "web"}}, "template": TEMPLATE}


def ask(cluster, request, socket="work"):
    return cluster.run(cluster.bus.request(cluster.directory.endpoint(ACTOR, socket), request, timeout_s=1))


def counts(cluster):
    cluster.settle()
    return [len(cluster.run(cluster.api.list(each, "default"))["items"]) for each in ("replicasets.apps", "pods")]


def test_a_pause_outlasts_a_lost_lease_and_ends_on_request(start_cluster):
    cluster = start_cluster(CONFIG)
    ask(cluster, PauseControllerRequest("replicaset"))
    cluster.run(cluster.api.create("deployments.apps", {"metadata": {"name": "web"}, "spec": SPEC}, "default"))
    assert counts(cluster) == [1, 0]
    cluster.stop_actor("apiserver@m1")
    cluster.advance(60)
    assert cluster.leaders("controller-manager") == []
    cluster.start_actor("apiserver@m1")
    cluster.advance(60)
    assert cluster.leaders("controller-manager") == [ACTOR] and counts(cluster) == [1, 0]
    assert ask(cluster, HealthRequest(), "control").detail == "controller paused on request: replicaset"
    ask(cluster, ResumeControllerRequest("replicaset"))
    assert counts(cluster) == [1, 1]
    assert ask(cluster, HealthRequest(), "control").detail == ""


def test_an_unknown_controller_is_refused(start_cluster):
    with pytest.raises(Refused, match="'replicas'; choose from .* replicaset,"):
        ask(start_cluster(CONFIG), PauseControllerRequest("replicas"))
