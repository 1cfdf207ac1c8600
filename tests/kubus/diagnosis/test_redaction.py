"""What redaction removes from a diagnosis, and what it leaves readable."""

import asyncio
import base64
import html
import json
from types import SimpleNamespace
from unittest.mock import AsyncMock
from urllib.parse import parse_qsl, quote, quote_plus

import msgspec
import pytest
import yaml

from kubus.actors.apiserver.monitoring import former_secrets
from kubus.api.pod_reports import REPORT_PATH, Notice, PodReport, ProbeDetails
from kubus.client import failure_report
from kubus.diagnosis import observations
from kubus.diagnosis.model import ContainerLog
from kubus.diagnosis.problems import find_problems
from kubus.diagnosis.reader import Diagnostician, read_log
from kubus.diagnosis.redaction import Redactor, format_object
from kubus.harness import artifacts
from kubus.harness.artifacts import Artifacts
from tests.kubus.diagnosis.objects import app, create, job
from tests.kubus.diagnosis.places import from_dashboard, from_trace, wait
from tests.support.speed import growth_trials

PASSWORD = "s3/cr&t+wörd"
LOGIN = {"name": "login", "namespace": "default"}
START_ERROR = "simulated.kubus.dev/start-error"


def in_base64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def secret(*values: str, name: str = "login", **fields: str) -> dict:
    return {"metadata": {"name": name}, "data": {f"k{at}": in_base64(one) for at, one in enumerate(values)}, **fields}


def reports_of(cluster, name: str) -> list[str]:
    target = f"deployments.apps/{name}"
    return [
        str(cluster.run(find_problems(cluster.api))[0]),
        "\n".join(from_trace(cluster, target)),
        "\n".join(from_dashboard(cluster, target)),
        str(wait(cluster, "deployments.apps", name, limit_s=0)),
    ]


@pytest.mark.parametrize(
    "value",
    [
        f"{PASSWORD}\n",
        f"postgresql://app:{quote(PASSWORD, safe='')}@database:5432/shop",
        f"redis://:{PASSWORD}@database",
        f"app:{PASSWORD}@tcp(database:3306)/shop",
        f"jdbc:mysql://database/shop?password={quote_plus(PASSWORD)}&ssl=true",
        f"database:5432:shop:app:{PASSWORD}",
        f"host=database password={PASSWORD} sslmode=require",
        f"Server=database;Pwd={PASSWORD};Pooling=true",
        f"host: database\napiKey: '{PASSWORD}'\n",
        f"HOST=database\r\nAPI_TOKEN={PASSWORD}\r\n",
        json.dumps({"auths": {"database": {"password": PASSWORD}}}),
        f"Bearer {PASSWORD}",
    ],
)
def test_a_credential_is_redacted_in_each_encoding_but_its_host_is_not(value):
    redactor = Redactor([secret(value)])
    in_go = PASSWORD.replace("&", "\\u0026")
    for text in (PASSWORD, quote_plus(PASSWORD), PASSWORD.encode().hex(), html.escape(PASSWORD), in_go):
        assert redactor.redact(f"database refused {text}.") == "database refused <redacted>."
    for user in ("a", "ab", "abc"):
        assert "<redacted>" in redactor.redact(in_base64(f"{user}:{PASSWORD}!"))


KEY_LINE = "MHcCAQEEIMadeUpKeyMadeUpKey"
KEY_DATA = in_base64(f"-----BEGIN EC PRIVATE KEY-----\n{KEY_LINE}\n-----END EC PRIVATE KEY-----\n")
KUBECONFIG = {
    "apiVersion": "v1",
    "kind": "Config",
    "contexts": [{"name": "remote", "context": {"cluster": "remote", "namespace": "shop", "user": "remote"}}],
    "users": [{"name": "remote", "user": {"token": "made-up-token", "client-key-data": KEY_DATA}}],
}


@pytest.mark.parametrize("file", [yaml.safe_dump(KUBECONFIG), json.dumps(KUBECONFIG, indent=2)])
def test_only_the_credentials_of_a_kubeconfig_are_secret(file):
    redactor = Redactor([secret(file)])
    assert redactor.redact(f"made-up-token {KEY_DATA} {KEY_LINE}") == "<redacted> <redacted> <redacted>"
    shown = [line for line in redactor.redact(file).splitlines() if "<redacted>" not in line]
    assert shown == [line for line in file.splitlines() if "token" not in line and "key-data" not in line]


def test_an_object_loses_the_values_of_secrets_and_keeps_its_structure():
    token = "0123456789abcdefghijklmn"
    values = ("metadata", "ConfigMap", "987654", token, "replicas: 3\nlicense: ABC-123\ntype: Cluster\n", "a: 'b' #c")
    spec = {"replicas": 3, "license": "ABC-123", "type": "ClusterIP", "pin": 987654, token: ["x a: 'b' #c\ny"]}
    found = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "app"}, "spec": spec}
    assert yaml.safe_load(format_object(found, Redactor([secret(*values)]))) == found | {
        "spec": {
            "replicas": 3,
            "license": "<redacted>",
            "type": "ClusterIP",
            "pin": "<redacted>",
            "<redacted>": ["x <redacted>\ny"],
        }
    }


def test_the_saved_log_of_an_actor_stays_json(tmp_path):
    artifacts = Artifacts(tmp_path)
    artifacts._redactor = Redactor([secret('{\n"level": "info",\n"password": "hunter22"\n}')])
    artifacts.write_actor_log("log", '{"level": "info", "event": "got hunter22"}\nValueError: hunter22\n')
    record, other = (tmp_path / "log").read_text().splitlines()
    assert (json.loads(record), other) == ({"level": "info", "event": "got <redacted>"}, "ValueError: <redacted>")


def test_the_time_for_a_long_secret_beside_a_long_log_grows_linearly(tmp_path):
    for trial in growth_trials(10_000, 1.0):
        lines = [f"entry {number:07} of the file" for number in range(trial.size)]
        log = "".join(f"request {number:07} of the client was answered\n{line}\n" for number, line in enumerate(lines))
        artifacts = Artifacts(tmp_path)
        with trial.step():
            artifacts._redactor = Redactor([secret("\n".join(lines))])
            artifacts.write_actor_log("log", log)
        saved = (tmp_path / "log").read_text()
        assert saved.count("answered\n<redacted>\n") == trial.size


@pytest.mark.parametrize("other_lines", [0, 1000])
def test_no_part_of_a_value_survives_an_overlap_a_color_or_the_shortening_of_a_line(other_lines):
    others = "\n".join(f"abcdef, line {number}" for number in range(other_lines))
    redactor = Redactor([secret("abcdefgh", "efghijkl", others)])
    assert redactor.redact("abcdefghijkl abc\x1b[1mdefgh") == "<redacted> <redacted>"
    assert "abc" not in redactor.redact("x" * 595 + "abcdefgh")


@pytest.mark.parametrize("image", ["a.invalid/postgres", "a.invalid/postgres:17"])
def test_names_stay_readable_although_a_secret_contains_them(start_cluster, image):
    cluster = start_cluster(nodes=1)
    resource, obj = app(container={"name": "postgres", "image": image})
    create(cluster, resource, obj | {"metadata": {"name": "postgres"}})
    create(cluster, "secrets", secret("postgres", "default"))
    cluster.advance(20)
    for report in reports_of(cluster, "postgres"):
        assert f"container postgres cannot get the image {image}" in report and "<redacted>" not in report


def test_a_password_that_is_also_a_name_is_redacted_and_control_codes_have_no_effect(start_cluster):
    cluster = start_cluster(nodes=1)
    error = "password postgres \x1b[2J\x9b2J for another-namespace"
    create(cluster, *app(container={"name": "postgres", "image": "postgres"}, annotations={START_ERROR: error}))
    create(cluster, "secrets", secret("postgres"))
    create(cluster, "secrets", secret("another-namespace"), "kube-public")
    cluster.advance(20)
    reports = reports_of(cluster, "web")
    assert all("container postgres" in report and "password <redacted> \\x9b2J" in report for report in reports)
    assert ["another-namespace" in report for report in reports] == [True, True, True, False]


@pytest.mark.parametrize("change", ["delete", "update", "replace"])
def test_a_former_value_is_redacted(start_cluster, change):
    cluster = start_cluster(nodes=1)
    create(cluster, "secrets", secret("hunter22"))
    create(cluster, *app(annotations={START_ERROR: "bad hunter22"}))
    cluster.advance(20)
    if change == "update":
        cluster.run(cluster.api.update("secrets", secret("another") | {"metadata": LOGIN}))
    else:
        cluster.run(cluster.api.delete("secrets", "login", "default"))
    if change == "replace":
        create(cluster, "secrets", secret("another"))
    for report in reports_of(cluster, "web"):
        assert "bad <redacted>" in report and "hunter22" not in report


@pytest.mark.parametrize(
    ("steps", "is_withheld"),
    [
        ("delete", False),
        ("restart", False),
        ("restart delete", False),
        ("overflow delete", True),
        ("overflow update", True),
    ],
)
def test_a_log_is_withheld_if_a_former_value_is_unknown(start_cluster, monkeypatch, tmp_path, steps, is_withheld):
    cluster = start_cluster(nodes=1)
    create(cluster, "secrets", secret("hunter22"))
    container = {"envFrom": [{"secretRef": {"name": "login"}}]}
    create(cluster, *job({"backoffLimit": 0}, container=container, annotations={"simulated.kubus.dev/exit-code": "3"}))
    cluster.advance(20)
    for step in steps.split():
        if step == "restart":
            cluster.kill("apiserver@m1")
        elif step == "overflow":
            monkeypatch.setattr(former_secrets, "MAX_BYTES", 0)
        elif step == "update":
            cluster.run(cluster.api.update("secrets", secret("another") | {"metadata": LOGIN}))
        else:
            cluster.run(cluster.api.delete("secrets", "login", "default"))
        cluster.advance(20)
    call = cluster.api.call

    async def with_log(verb, path, *arguments, **options):
        if path.endswith("/log"):
            return options["decode"](b"error: bad hunter22\n")
        return await call(verb, path, *arguments, **options)

    monkeypatch.setattr(cluster.api, "call", with_log)
    for module in (artifacts, failure_report):
        monkeypatch.setattr(module, "read_log", AsyncMock(return_value="error: bad hunter22\n"))
    cluster.run(Artifacts(tmp_path).save_from_api(cluster.api))
    for report in (
        str(cluster.run(find_problems(cluster.api))[0]),
        failure_report.format_report(*cluster.run(failure_report.read_api_sections(cluster.api))),
        next(tmp_path.glob("pods/default/*/*.log")).read_text(),
    ):
        assert "hunter22" not in report
        assert ("Secret login was changed or deleted" if is_withheld else "bad <redacted>") in report


@pytest.mark.parametrize("is_remembered", [True, False])
@pytest.mark.parametrize("is_in_api", [True, False])
def test_the_output_of_a_probe_shows_no_former_value(start_cluster, monkeypatch, tmp_path, is_remembered, is_in_api):
    """The kubelet also reports the Events that a rate limit has kept from the API."""
    cluster = start_cluster(nodes=1)
    create(cluster, "secrets", secret("hunter22"))
    container = {"envFrom": [{"secretRef": {"name": "login"}}], "readinessProbe": {"exec": {"command": ["check"]}}}
    create(cluster, *app(container=container, annotations={"simulated.kubus.dev/ready": "false"}))
    cluster.advance(90)
    if not is_remembered:
        monkeypatch.setattr(former_secrets, "MAX_BYTES", 0)
    cluster.run(cluster.api.delete("secrets", "login", "default"))
    cluster.advance(1)
    message = "Readiness probe failed: denied hunter22\nor hunter22"
    (pod,) = cluster.run(cluster.api.list("pods", "default"))["items"]
    name = pod["spec"]["containers"][0]["name"]
    if is_in_api:
        about = {key: pod["metadata"][key] for key in ("namespace", "name", "uid")}
        about |= {"kind": "Pod", "fieldPath": f"spec.containers{{{name}}}"}
        event = {"type": "Warning", "reason": "Unhealthy", "message": message, "lastTimestamp": "2100-01-01T00:00:00Z"}
        create(cluster, "events", event | {"metadata": {"name": "probe"}, "involvedObject": about})
    else:
        notice = Notice(name, "Unhealthy", message, True, 2.0**32, probe=ProbeDetails(body="user hunter22"))
        answer = msgspec.to_builtins(PodReport(notices=(notice,)))

        async def ask_kubelet(self, node, path, query):
            return [answer] if path == REPORT_PATH else []

        monkeypatch.setattr(observations, "_observing_node", lambda pod: "w1")
        monkeypatch.setattr(Diagnostician, "_ask_kubelet", ask_kubelet)
    cluster.run(Artifacts(tmp_path).save_from_api(cluster.api))
    reports = [
        "\n".join(map(str, cluster.run(find_problems(cluster.api)))),
        failure_report.format_report(*cluster.run(failure_report.read_api_sections(cluster.api))),
        "".join(file.read_text() for file in tmp_path.rglob("*.*") if file.is_file()),
    ]
    for report in reports:
        assert "hunter22" not in report and "readiness probe" in report
        assert ("denied <redacted>" in report) == is_remembered


def test_release_records_of_helm_are_not_loaded(start_cluster, monkeypatch):
    cluster = start_cluster(nodes=1)
    create(cluster, *app(container={"image": "a.invalid/b"}))
    create(cluster, "secrets", secret("hunter22"))
    create(cluster, "secrets", secret("H4sIAAAA", name="release", type="helm.sh/release.v1"))
    cluster.advance(20)
    loaded, list_objects = set(), cluster.api.list

    async def recording_list(*arguments, **options):
        found = await list_objects(*arguments, **options)
        loaded.update(item["metadata"]["name"] for item in found["items"])
        return found

    monkeypatch.setattr(cluster.api, "list", recording_list)
    reports_of(cluster, "web")
    assert loaded & {"login", "release"} == {"login"}


@pytest.mark.parametrize("line_bytes", [1, 50, 5000])
def test_a_log_with_long_lines_is_read_to_its_end(line_bytes):
    lines = [b"x" * line_bytes + b"\n"] * 200 + [b"the end\n"]

    async def call(method, path, query, decode):
        options = dict(parse_qsl(query))
        return decode(b"".join(lines[-int(options["tailLines"]) :])[: int(options["limitBytes"])])

    text = asyncio.run(read_log(SimpleNamespace(call=call), ContainerLog("n", "p", "c", False), 100, 1000))
    assert text.endswith("the end\n")
