"""What an exploration derives from manifests and samples, and the sandbox of its command."""

import base64
import contextlib
import os
import queue
import signal
import socket
import subprocess
import sys

import pytest
import yaml
from click.testing import CliRunner

from kubus.actors.apiserver.fault_injection.messages import RecordedRequest
from kubus.cli.debugging import explore
from kubus.explore.changes import Change, choose_changes
from kubus.explore.faults import Fault, StepTrace, parse_fault, plan_faults
from kubus.explore.inputs import complete_scenario, read_manifests, read_samples
from kubus.explore.operators import OperatorSpec
from kubus.explore.samples import with_generated_steps
from kubus.explore.scenario import Action, ExplorationError, Scenario, apply_action, build_scenario
from kubus.explore.stand_in.installation import plan_installation
from kubus.explore.stand_in.operator import relocate, with_arguments
from kubus.explore.stand_in.sandbox import ClusterAccess, Sandbox, why_unavailable
from kubus.explore.states import Expectations, Normalizer
from kubus.explore.testbed import split_definitions
from kubus.explore.updates import DirectCreation, comparable_faults, find_refusal, is_unusable
from tests.support.pages import ROOT, examples

PROJECT = ROOT / "tests/processes/operators/installed"
TEXT = {"type": "string"}
SERVER = """
import socket, sys
with socket.create_server(("127.0.0.1", 9443)) as server, socket.create_connection(("127.0.0.1", sys.argv[1])) as host:
    host.sendall(b"!")
    server.accept()[0].sendall(open("/kubus-test-volume/name", "rb").read())
"""


@pytest.fixture
def manifests() -> dict[str, dict]:
    return {obj["kind"]: obj for obj in read_manifests([PROJECT / "install.yaml"])}


def installed_objects(manifests) -> dict[str, dict]:
    objects = plan_installation([*manifests.values()]).with_certificates(
        b"ca", lambda hosts: (hosts[0].encode(), b"key")
    )
    return {obj["kind"]: obj for obj in objects}


def test_helms_lines_about_a_pulled_chart_are_skipped():
    text = (
        "Pulled: registry.example/shop:1.0\nDigest: sha256:00\n---\n{apiVersion: v1, kind: Secret, metadata: {name: a}}"
    )
    assert [obj["kind"] for obj in read_manifests([text])] == ["Secret"]


def test_a_rendered_chart_is_ordered_and_gets_its_namespace(manifests):
    installation = plan_installation([*manifests.values()])
    kinds = [obj["kind"] for obj in installation.objects]
    assert kinds[:3] == ["Namespace", "CustomResourceDefinition", "ServiceAccount"] and "Pod" not in kinds
    assert (installation.account, installation.service_ports()) == ("system/manager", {"system/webhook:443": 9443})
    assert installation.webhook_ports() == {9443}


@pytest.mark.parametrize("annotation", ["inject-ca-from", "inject-ca-from-secret", None])
def test_webhooks_trust_the_certificate_in_the_mounted_secret(manifests, annotation):
    manifests["CustomResourceDefinition"]["spec"]["conversion"] = {"webhook": {"clientConfig": {}}}
    webhooks = manifests["ValidatingWebhookConfiguration"]
    if annotation:
        webhooks["metadata"]["annotations"] = {f"cert-manager.io/{annotation}": "system/certificate"}
        webhooks["webhooks"][0]["clientConfig"]["caBundle"] = "Cg=="
    else:
        del manifests["Certificate"], webhooks["metadata"]["annotations"]
    objects = installed_objects(manifests)
    assert objects["Secret"]["metadata"] == {"namespace": "system", "name": "certificate"}
    assert base64.b64decode(objects["Secret"]["data"]["tls.crt"]) == b"webhook.system.svc"
    conversion = objects["CustomResourceDefinition"]["spec"]["conversion"]["webhook"]
    for webhook in (conversion, *objects["ValidatingWebhookConfiguration"]["webhooks"]):
        assert base64.b64decode(webhook["clientConfig"]["caBundle"]) == b"ca"


def test_an_operator_that_fills_its_own_secret_gets_no_certificate(manifests):
    del manifests["Certificate"], manifests["ValidatingWebhookConfiguration"]["metadata"]["annotations"]
    manifests["Secret"] = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "certificate"}}
    objects = installed_objects(manifests)
    assert "data" not in objects["Secret"] and "caBundle" not in str(objects)


def test_one_of_several_deployments_must_be_selected(manifests):
    objects = [*manifests.values(), manifests["Deployment"] | {"metadata": {"name": "ui"}}]
    with pytest.raises(ExplorationError, match="--deployment; the manifests have manager, ui"):
        plan_installation(objects)
    assert plan_installation(objects, "ui").deployment["metadata"]["name"] == "ui"


@pytest.mark.parametrize("kind", ["Deployment", "Service", "Certificate", "CustomResourceDefinition"])
def test_a_malformed_manifest_is_refused(manifests, kind):
    manifests[kind]["spec"] = None
    with pytest.raises(ExplorationError, match="the manifests to install are invalid"):
        installed_objects(manifests)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("--install install.yaml -- true", "name a scenario"),
        ("--install install.yaml --sample my-resource.yaml", "name the command"),
        ("--install my-resource.yaml --sample my-resource.yaml -- true", "have no Deployment"),
        ("--install install.yaml --sample my-resource.yaml --no-sandbox -j2 -- true", "use one job"),
        ("--sample manager.py -- true", "manager.py"),
    ],
)
def test_invalid_options_are_refused(monkeypatch, words, message):
    monkeypatch.chdir(PROJECT)
    monkeypatch.setattr(explore, "STOP_SIGNALS", ())
    result = CliRunner().invoke(explore.command, words.split())
    assert result.exit_code == 2 and message in result.output


@pytest.mark.parametrize(
    "entry", [{}, "ls", {"exec": "ls", "body": ""}, {"exec": ["ls"]}, {"http": "/"}, {"http": "GET /", "status": 20}]
)
def test_an_invalid_response_is_refused(entry):
    with pytest.raises(ExplorationError, match="entry 1 of responses"):
        build_scenario(PROJECT, responses=[entry])


@pytest.mark.parametrize(
    "entry", ["ls", {"run": "ls"}, {"run": "ls", "port": 0}, {"run": "ls", "port": 1, "directory": "/"}]
)
def test_an_invalid_server_is_refused(entry):
    with pytest.raises(ExplorationError, match="entry 1 of servers"):
        build_scenario(PROJECT, servers=[entry])


def test_servers_are_refused_without_a_sandbox():
    (example,) = examples("exploration.md", "Servers")
    scenario = build_scenario(PROJECT, **yaml.safe_load(example))
    with pytest.raises(ExplorationError, match="needs --install"):
        complete_scenario(scenario, OperatorSpec(["true"]), (), 0)


def test_the_containers_arguments_and_paths_reach_the_command():
    commands = ["manager"], ["python", "main.py"], ["java", "{args}", "-x"]
    expected = [["manager", "-v"], ["python", "main.py"], ["java", "-v", "-x"]]
    assert [with_arguments(command, ["-v"]) for command in commands] == expected
    words = "--dir=/certs", "/certs/ca/a", "/certs2", "http://a/certs"
    assert [relocate(word, {"/certs": "/1", "/certs/ca": "/2"}) for word in words] == ["--dir=/1", "/2/a", *words[2:]]


@pytest.mark.parametrize(
    ("name", "value", "schema", "expected"),
    [
        ("replicas", 3, {"maximum": 3}, [2]),
        ("replicas", None, {"type": "integer", "default": 1}, [2]),
        ("tls", None, {"type": "boolean"}, [True]),
        ("mode", "b", {"enum": ["a", "b"]}, ["a"]),
        ("storage", "10Gi", TEXT, ["11Gi"]),
        pytest.param("note", "n" + "1" * 5000, TEXT, ["n" + "1" * 4999 + "2"], id="long number"),
        ("key", "YQ==", TEXT, ["a3VidXM="]),
        ("code", "ab", TEXT | {"maxLength": 2}, []),
        ("plugins", None, {"type": "array", "items": TEXT}, [["kubus"]]),
        ("plugins", ["a", "b"], {}, [["a"]]),
        ("ports", [{"name": "a", "port": 80}], {}, [[{"name": "a", "port": 81}]]),
        ("labels", None, {"type": "object", "additionalProperties": TEXT}, ["kubus"]),
        ("backup", None, {"type": "object", "required": ["a", "b"], "properties": {"a": TEXT, "b": TEXT}}, []),
        ("backup", {"days": 1}, {"properties": {"days": {}}}, [2, None]),
        ("passwordSecret", None, {"type": "object", "properties": {"name": TEXT}}, [{}]),
        ("extraConfig", None, TEXT | {"maxLength": 1000}, ["kubus=1"]),
        ("secretName", "a", TEXT, []),
        ("paused", False, {}, []),
    ],
)
def test_a_field_gets_another_valid_value(name, value, schema, expected):
    changes = choose_changes({"spec": {name: value}}, {"properties": {"spec": {"properties": {name: schema}}}})
    assert [change.value for change in changes] == expected


def test_only_an_optional_object_is_removed_and_changing_back_restores_it():
    part = {"properties": {"name": TEXT}}
    sample = {"spec": {"a": {"name": "a"}, "b": {"name": "b"}}}
    schema = {"properties": {"spec": {"required": ["a"], "properties": {"a": part, "b": part}}}}
    (change,) = choose_changes(sample, schema)
    assert (change.patch(sample), change.reverse_patch(sample)) == (
        {"spec": {"b": None}},
        {"spec": {"b": {"name": "b"}}},
    )


def test_fields_inside_list_items_are_changed_before_unset_fields():
    def spec(image: str) -> dict:
        containers = [{"name": "worker", "image": image}]
        return {"spec": {"groups": [{"template": {"spec": {"containers": containers}}}, {"name": "other"}]}}

    sample = spec("app:1")
    changes = choose_changes(sample, {"properties": {"spec": {"properties": {"note": TEXT}}}})
    fields = ["spec.groups", "spec.groups[0].template.spec.containers", "spec.note"]
    assert [change.field for change in changes] == fields
    assert (changes[1].patch(sample), changes[1].reverse_patch(sample)) == (spec("app:2"), spec("app:1"))


def test_runs_repeat_a_crd_only_if_the_setup_may_have_changed_it():
    crd = {"kind": "CustomResourceDefinition", "metadata": {"name": "databases.example.com"}}
    define, upgrade, command = apply_action([crd]), apply_action([crd | {"spec": {}}]), Action("run", str)
    with_secret = apply_action([crd, {"kind": "Secret", "metadata": {"name": "key"}}])
    assert split_definitions([define, command]) == ([crd], [command])
    for setup in ([command, define], [define, command, upgrade], [with_secret]):
        assert split_definitions(setup)[1] == setup


def test_changing_back_removes_the_parents_that_the_change_has_added():
    change = Change(("spec", "server", "config"), "new")
    assert change.reverse_patch({"spec": {}}) == change.reverse_patch({}) == {"spec": {"server": None}}
    assert change.reverse_patch({"spec": {"server": {"config": ""}}}) == {"spec": {"server": {"config": ""}}}


def test_steps_are_generated_for_the_custom_resources_in_a_directory(manifests, tmp_path):
    (tmp_path / "kustomization.yaml").write_text("resources: [db.yaml]")
    (tmp_path / "db.yaml").write_text((PROJECT / "my-resource.yaml").read_text())
    (tmp_path / "key.yaml").write_text("{apiVersion: v1, kind: Secret, metadata: {name: key, namespace: keys}}")
    scenario = with_generated_steps(Scenario([], [], []), read_samples([tmp_path]), [*manifests.values()], 3)
    assert [action.description for action in (*scenario.setup, *scenario.steps)] == [
        "apply Namespace keys, Secret key", "apply Database db", "delete Database db", "apply Database db",
    ]  # fmt: skip
    assert [variant.field for variant in scenario.variants] == ["spec.engine", "spec.replicas", "spec.server.config"]
    assert scenario.variants[1].direct.steps[0].objects[0]["spec"] == {"engine": "classic", "replicas": 2}


@pytest.mark.parametrize(
    ("codes", "is_guess", "expected"),
    [([201], True, False), ([], True, True), ([], False, False), ([422], False, True)],
)
def test_a_value_with_which_the_operator_cannot_create_its_objects_is_unusable(codes, is_guess, expected):
    def trace(*codes):
        return StepTrace([RecordedRequest(0, "create", "", "pods", code=code, changed=code == 201) for code in codes])

    assert is_unusable(trace(*codes), trace(201), is_guess=is_guess) == expected


@pytest.mark.processes
def test_two_sandboxes_have_the_same_port_and_mount_point_and_report_failed_connections(tmp_path):
    if os.geteuid() != 0 and (reason := why_unavailable()):
        pytest.skip(reason)
    with contextlib.ExitStack() as stack, socket.create_server(("127.0.0.1", 0)) as host:

        def spawn(command, environment, descriptors):
            process = subprocess.Popen(command, env=environment, pass_fds=descriptors, start_new_session=True)
            stack.enter_context(process)
            stack.callback(os.killpg, process.pid, signal.SIGKILL)

        port, addresses, unserved = host.getsockname()[1], {}, queue.Queue()
        access = ClusterAccess(["10.244.0.0/16"], [], pytest.fail, pytest.fail, lambda *address: unserved.put(address))
        for name in "ab":
            (volume := tmp_path / name / "volume").mkdir(parents=True)
            (volume / "name").write_text(name)
            sandbox = stack.enter_context(contextlib.closing(Sandbox(tmp_path / name, [9443])))
            command = [
                sys.executable,
                "-c",
                f"import socket; socket.socket().connect_ex(('10.244.3.7', 5432))\n{SERVER}",
                "443",
            ]
            sandbox.start(spawn, command, dict(os.environ), {"/kubus-test-volume": str(volume)}, {443: port}, access)
            assert unserved.get(timeout=60) == ("10.244.3.7", 5432)
            assert stack.enter_context(host.accept()[0]).recv(1) == b"!"
            addresses[name] = ("127.0.0.1", sandbox.host_ports[9443])
        for name, address in addresses.items():
            assert stack.enter_context(socket.create_connection(address)).recv(1) == name.encode()
        assert not os.path.exists("/kubus-test-volume")


def test_an_update_that_needs_an_unreachable_pod_is_not_compared():
    def forwarding(*codes: int) -> list[StepTrace]:
        requests = [RecordedRequest(0, "get", "", "pods", "portforward", "default", "db", code) for code in codes]
        return [StepTrace(), StepTrace(requests)]

    assert "needs a connection to pods default/db" in find_refusal(forwarding(500), forwarding())
    assert not find_refusal(forwarding(500, 101), forwarding())
    assert not find_refusal(forwarding(500), forwarding(500))


@pytest.mark.parametrize(
    ("condition", "status", "count"), [("Completed", "True", 0), ("Completed", "False", 1), ("Ready", "True", 1)]
)
def test_the_objects_of_a_finished_owner_are_not_deleted(condition, status, count):
    owner = {"metadata": {"name": "a", "uid": "1"}, "status": {"conditions": [{"type": condition, "status": status}]}}
    secret = {"metadata": {"name": "a", "uid": "2", "ownerReferences": [{"uid": "1"}]}}
    creation = RecordedRequest(0, "create", resource="secrets", name="a", code=201, changed=True, uid="2")
    trace = StepTrace([creation], snapshot={("tasks", "a"): owner, ("secrets", "a"): secret})
    assert len(plan_faults([[trace]], Normalizer(), ["deleted"])) == count


def test_an_irreversible_change_is_not_hidden_from_the_operator_together_with_its_reversal():
    faults = [Fault("down", 2, 2), Fault("stale-restart", 2, 3), Fault("down", 2, 3)]

    def kept(*annotations):
        objects = [{"metadata": {"name": "a", "annotations": values}} for values in annotations]
        snapshots = [{}, *({("configmaps", "a"): obj} for obj in objects)]
        run = [StepTrace(snapshot=snapshot) for snapshot in snapshots]
        return comparable_faults(faults, run, Expectations([snapshots], Normalizer()), 3)

    small, large = {"size": "1"}, {"size": "2"}
    assert kept(small, large, small) == faults
    assert kept(small, large, large) == faults[:2]
    assert kept(small, large, small | {"restartedAt": "2026-01-01T00:00:00Z"}) == faults[:2]
    assert kept(small, large) == faults


@pytest.mark.parametrize("is_leaked", [False, True])
def test_an_operator_that_misses_a_whole_life_need_not_create_what_it_would_leak(is_leaked):
    faults = [Fault("down", 2, 3), Fault("down", 1, 2)]
    created = {("configmaps", "a"): {"metadata": {"name": "a"}}}
    snapshots = [{}, created, created if is_leaked else {}, created]
    run = [StepTrace(snapshot=snapshot) for snapshot in snapshots]
    assert comparable_faults(faults, run, Expectations([snapshots], Normalizer()), 2) == faults[: 2 - is_leaked]


@pytest.mark.parametrize(
    ("resource", "code", "is_compared"),
    [
        ("databases.example.com", 200, False),
        ("databases.example.com", 201, True),
        ("persistentvolumeclaims", 200, True),
    ],
)
def test_an_update_does_not_compare_the_spec_of_a_sample(resource, code, is_compared):
    def snapshot(spec):
        return {
            (resource, "default/db"): {"metadata": {"name": "db", "namespace": "default", "uid": "1"}, "spec": spec}
        }

    plural, _, group = resource.partition(".")
    write = RecordedRequest(0.0, "update", group, plural, "", "default", "db", code, changed=True, uid="1")
    run = [StepTrace(), StepTrace([write], snapshot=snapshot({}))]
    creation = DirectCreation([run], Expectations([], Normalizer()))
    assert bool(creation.compare(run, snapshot({"isEnabled": False}))[0]) == is_compared


def test_a_stale_restart_first_shows_only_the_resource_that_the_step_has_changed():
    listing = RecordedRequest(0.0, "list", "", "widgets", allows_stale=True)
    write = RecordedRequest(0.0, "delete", "", "pods", changed=True, revision=5)
    changes, watched = [(("pods", "a"), 6), (("widgets", "a"), 5)], frozenset({"pods", "widgets"})
    run = [StepTrace([listing]), StepTrace([write], changes, watched), StepTrace()]
    faults = [str(fault) for fault in plan_faults([run], Normalizer(), ["stale-restart"])]
    assert faults == ["stale-restart:1-2:widgets", "stale-restart:1-2", "stale-restart:1"]
    assert parse_fault(faults[0], 2) == Fault("stale-restart", 1, 2, "widgets")


def test_changes_without_samples_are_refused():
    with pytest.raises(ValueError, match="no effect without `samples`"):
        complete_scenario(Scenario([], [], []), OperatorSpec(["operator"]), samples=[], changes=3)
