"""A simulated node says that it is one wherever the user looks, and refuses streaming requests."""

import json
from collections.abc import Iterator

import pytest

from tests.judges.conformance.access import Api
from tests.judges.conformance.pods import container, pod, space_of
from tests.processes.e2e.kubectl import Kubectl
from tests.support.cluster import Cluster
from tests.support.polling import eventually

pytestmark = [pytest.mark.processes, pytest.mark.timeout(120)]

WHY = "this node is simulated: no process runs in its containers"


@pytest.fixture(scope="module")
def imagined(shared_cluster: Cluster) -> Iterator[Kubectl]:
    with space_of(Api(shared_cluster), "simulated-streams") as space:
        space.ready(space.start(pod(container(None), name="imagined", restartPolicy="Always")))
        yield Kubectl(shared_cluster, space.name)


@pytest.mark.parametrize("words", [["exec", "imagined", "--", "true"], ["attach", "imagined"]], ids=["exec", "attach"])
def test_commands_are_refused_with_the_reason(imagined, words):
    assert WHY in imagined.run(*words, status=1).stderr


def test_proxy_requests_are_refused_with_the_reason(imagined):
    done = imagined.run("get", "--raw", f"/api/v1/namespaces/{imagined.namespace}/pods/imagined:80/proxy/", status=1)
    assert WHY in done.stderr


@pytest.mark.parametrize(
    ("flag", "restart", "status"),
    [("-i", "Never", 1), ("--attach", "Never", 1), ("-i", "OnFailure", 0), ("-i", "Always", 0)],
)
def test_kubectl_run_ends_with_the_reason(imagined, flag, restart, status):
    words = ["run", f"{restart.lower()}{flag}", flag, "--rm", f"--restart={restart}", "--image=busybox", "--", "true"]
    assert WHY in imagined.run(*words, status=status).stderr


@pytest.mark.parametrize("command", ["get nodes", "logs imagined", "top nodes"])
def test_kubectl_warns_without_a_change_to_its_output(imagined, command):
    done = imagined.run(*command.split())
    assert done.stderr.startswith("Warning: ") and "simulated" in done.stderr and "simulated" not in done.stdout


def test_a_request_of_a_script_gets_no_warning(imagined):
    assert imagined.run("get", "nodes", "-o", "json").stderr == ""


def test_workloads_get_no_warning_if_the_user_chose_the_simulation(imagined):
    assert imagined.run("get", "pods", "--warnings-as-errors").stderr == ""


def test_events_and_the_status_name_the_simulation(imagined, shared_cluster):
    eventually(lambda: "(simulated: " in imagined.run("describe", "pod/imagined").stdout, "the Event is written")
    assert "The nodes are simulated" in shared_cluster.kubus("status").stdout


def test_statistics_omit_what_is_not_simulated(imagined):
    node = imagined.run("get", "pod/imagined", "-o", "jsonpath={.spec.nodeName}").stdout
    summary, metrics = (
        imagined.run("get", "--raw", f"/api/v1/nodes/{node}/proxy/{path}").stdout
        for path in ("stats/summary", "metrics/cadvisor")
    )
    assert json.loads(summary)["pods"] and "workingSetBytes" in summary
    assert [name for name in ("usedBytes", "pageFaults", "process_count", "maxpid") if name in summary] == []
    assert metrics.startswith("# This node is simulated") and "container_threads{" not in metrics


def test_a_helm_test_fails_with_a_warning_that_says_why(imagined):
    hook = "--image=check", "--annotations=helm.sh/hook=test"
    assert "simulated.kubus.dev/exit-code" in imagined.run("run", "hook", "--restart=Never", *hook).stderr
    imagined.run("wait", "pod/hook", "--for=jsonpath={.status.phase}=Failed", "--timeout=60s")
    assert imagined.run("run", "plain", "--restart=Never", "--image=check").stderr == ""
