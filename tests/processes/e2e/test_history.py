"""`kubus history` on a simulated cluster with two API server processes, with the examples of its guide."""

import json
import shlex
import sys

import pytest

import kubus
from kubus.api.messages import HistoryObjectRequest, HistoryRequest
from tests.support.cluster import Cluster
from tests.support.pages import examples
from tests.support.polling import eventually

pytestmark = [pytest.mark.processes, pytest.mark.timeout(240)]

CONFIG = """
name: e2e-history
apiserver: {port: 0, processes: 2}
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
  w1: {roles: [kubelet], runtime: simulated}
"""
DEFINITION = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget, shortNames: [wg]}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
"""


@pytest.fixture(scope="module")
def cluster():
    made = Cluster(real=False, config=CONFIG)
    try:
        made.up()
        run_examples(made, examples("debugging.md", "Object history"))
        yield made
    finally:
        made.purge()
        made.forget()


def run_examples(cluster: Cluster, texts: list[str]) -> list[str]:
    commands = [shlex.split(line) for example in texts for line in example.splitlines()]
    return [
        cluster.kubus(*rest).stdout if program == "kubus" else cluster.kubectl(*rest) for program, *rest in commands
    ]


def test_revisions_of_a_deleted_deployment(cluster):
    whole, limited, latest = run_examples(cluster, examples("debugging.md", "Show the revisions of an object"))
    assert "updated by kubernetes-admin (kubectl): patch scale" in whole
    assert "\n  -   replicas: 1\n  +   replicas: 2\n" in whole
    assert "system:kube-controller-manager (deployment controller): update status" in whole
    assert "deleted by kubernetes-admin (kubectl): delete" in whole and "not recorded" not in whole
    assert (limited.count("Revision "), len(latest.splitlines())) == (5, 20)


def test_json_and_python(cluster):
    command, script = examples("debugging.md", "Use the history in scripts and tests")
    document = json.loads(cluster.kubus(*shlex.split(command)[1:]).stdout)
    assert (document["revisions"][0]["event"], document["warnings"]) == ("created", [])
    assert cluster.run(sys.executable, "-c", script).stdout == "kubernetes-admin scaled from 1 to 2\n"


def test_trigger_names_the_change_that_a_controller_reacted_to(cluster):
    with kubus.connect(cluster.data_dir) as running:
        cluster.kubectl("create", "namespace", "shop")
        (account,) = eventually(
            lambda: [one for one in running.history("sa", "default", "shop") if one.time], "its creation is recorded"
        )
        cause = account.trigger
        assert (cause.resource, cause.name, cause.event, cause.author) == (
            "namespaces",
            "shop",
            "created",
            "kubernetes-admin",
        )


def test_secret_values_are_hidden_unless_requested(cluster):
    _, hidden, shown = run_examples(cluster, examples("debugging.md", "Secrets"))
    assert "password: (hidden value 1)" in hidden and "password: ZXhhbXBsZQ==" in shown
    files = list(cluster.data_dir.glob("actors/*/history/*"))
    assert files and not any(b"ZXhhbXBsZQ" in path.read_bytes() for path in files)
    assert HistoryRequest.roles | HistoryObjectRequest.roles == {"cli", "apiserver"}


def test_custom_resource_outlives_its_definition_and_a_restart(cluster):
    cluster.apply(DEFINITION)
    cluster.kubectl("wait", "--for=condition=Established", "crd/widgets.example.com")
    cluster.apply("{apiVersion: example.com/v1, kind: Widget, metadata: {name: w}}")
    with kubus.connect(cluster.data_dir) as running:
        assert [one.event for one in running.history("wg", "w")] == ["created"]
        cluster.kubectl("delete", "crd/widgets.example.com")
        before = running.history("widgets.example.com", "w")
        assert [one.event for one in before] == ["created", "deleted"]
        for name in ("apiserver@m1", "apiserver@m1.2"):
            pid = running.kill(name)
            eventually(
                lambda name=name, pid=pid: (now := running.status()[name]).pid != pid and now.health == "serving",
                f"{name} is back",
                60,
            )
        assert running.history("widgets.example.com", "w") == before


@pytest.mark.parametrize(
    ("words", "status", "message"),
    [
        (["web"], 2, "specify one object as TYPE/NAME"),
        (["gadget/web"], 1, 'doesn\'t have a resource type "gadget"'),
        (["deploy/web", "-n", "other"], 1, "does not exist and has no recorded revisions"),
    ],
)
def test_invalid_object(cluster, words, status, message):
    assert message in cluster.kubus("history", *words, status=status).stderr
