"""Enables the optional admission plugins in both API servers, and compares their responses to the same requests."""

import json
import random

import pytest

from tests.actors.apiserver.admission.plugins import cases
from tests.judges.differential.api.campaign import started
from tests.judges.differential.api.cases import DRY_RUN, PATCHES, Case
from tests.judges.differential.api.comparison import compare, content

pytestmark = pytest.mark.long

NAMESPACES, PODS_PER_NAMESPACE = 60, 25
MAX_EVENTS = 100  # far more than the buckets hold and gain meanwhile


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    path = tmp_path_factory.mktemp("admission") / "admission.json"
    path.write_text(json.dumps(cases.PLAN["configuration"]))
    plugins = cases.PLAN["plugins"]
    flags = [f"--enable-admission-plugins={','.join(plugins)}", f"--admission-control-config-file={path}"]
    settings = {"enable_admission_plugins": plugins, "admission": {"config": cases.PLAN["configuration"]}}
    with started(flags=flags, apiserver=settings) as campaign:
        for url, obj in cases.fixtures():
            assert send(campaign.servers, "POST", url, obj).is_success
        yield campaign.servers


def send(servers, method, url, body=None, query=None, ignored=""):
    """Send to both servers, assert that they agree except in the `ignored` classes, and return a response."""
    case = Case(method, method, url, query=query or {}, headers=PATCHES["merge"] if method == "PATCH" else {})
    for server in servers:
        server.send(case, body)
    responses = [server.receive() for server in servers]
    contents = [content(response, case, "") for response in responses]
    assert [each for each in compare(responses, contents, json.dumps(body)) if each.letter not in ignored] == [], body
    assert contents[0].get("reason") == contents[1].get("reason")
    return responses[1]


@pytest.mark.parametrize("name", cases.PLAN["cases"])
def test_written_case(servers, name):
    case = cases.PLAN["cases"][name]
    ignored = "f" if case.get("error", "  ")[1] is None else ""
    try:
        responses = [send(servers, *request, ignored=ignored) for request in cases.requests(case)]
        cases.check(case, responses[-1].status, responses[-1].json())
    finally:
        for server in servers:
            server.send(Case("delete", "DELETE", cases.pod_url(case)), {"gracePeriodSeconds": 0})
            server.receive()


def random_tolerations(rng, most):
    def toleration():
        key, effect = rng.choice(["", "b", *"a" * 12]), rng.choice(["", "NoSchedule", "NoExecute", "NoExecute"])
        operator = rng.choice(["", "", "Equal", "Equal", "Exists"]) if key else "Exists"
        value = "" if operator == "Exists" else rng.choice(["", "x", "x"])
        fields = {"key": key, "operator": operator, "value": value, "effect": effect}
        seconds = rng.choice([None, 0, 300, 500]) if effect == "NoExecute" else None
        return {name: text for name, text in fields.items() if text} | {"tolerationSeconds": seconds}

    return [toleration() for _ in range(rng.randint(0, most))]


def test_generated_tolerations(servers):
    rng, statuses = random.Random(1), []
    for number in range(NAMESPACES):
        whitelist = random_tolerations(rng, 8)
        whitelist += [
            {"key": f"node.kubernetes.io/{name}", "operator": "Exists"} for name in ("not-ready", "unreachable")
        ]
        lists = {"defaultTolerations": random_tolerations(rng, 2), "tolerationsWhitelist": whitelist * (number % 2)}
        annotations = {cases.ANNOTATION_PREFIX + name: json.dumps(each) for name, each in lists.items()}
        url = f"/api/v1/namespaces/n{number}"
        send(servers, "POST", "/api/v1/namespaces", {"metadata": {"name": f"n{number}", "annotations": annotations}})
        send(servers, "POST", f"{url}/serviceaccounts", {"metadata": {"name": "default"}})
        for _ in range(PODS_PER_NAMESPACE):
            spec = {"containers": [{"name": "c", "image": "i"}], "tolerations": random_tolerations(rng, 5)}
            response = send(servers, "POST", f"{url}/pods", {"metadata": {"name": "p"}, "spec": spec}, DRY_RUN)
            statuses.append(response.status)
    assert set(statuses) == {201, 500}


def test_missing_namespace(servers):
    config_map = {"metadata": {"name": "a"}}
    assert send(servers, "POST", "/api/v1/namespaces/new/configmaps", config_map, DRY_RUN).status == 404
    assert send(servers, "POST", "/api/v1/namespaces/new/configmaps", config_map).status == 201
    assert send(servers, "GET", "/api/v1/namespaces/new").status == 200
    assert send(servers, "POST", "/api/v1/namespaces/No_Name/configmaps", config_map).status == 403


def test_event_limits(servers):
    """The buckets refill in real time, so this compares only the responses when both limits are reached."""

    def denial(server):
        for _ in range(MAX_EVENTS):
            server.send(Case("create", "POST", "/api/v1/namespaces/open/events"), cases.event("open", "a"))
            if "[" in (body := server.receive().json()).get("message", ""):
                return body
        pytest.fail("the limits were not reached")

    assert denial(servers[0]) == denial(servers[1])
