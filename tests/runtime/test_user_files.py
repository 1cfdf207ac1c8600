"""Tests that every type of file that users write is found, read and limited by the same rules."""

import base64
import json
import os
import re
import shutil
import subprocess
from pathlib import Path
from unittest.mock import MagicMock

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from kubus.actors.apiserver.authentication.config_files import InvalidConfigurationError
from kubus.actors.apiserver.authentication.jwt_issuers import load_authentication
from kubus.actors.apiserver.authentication.tokens import StaticTokenAuthenticator
from kubus.actors.apiserver.monitoring.audit.policy import InvalidAuditPolicyError, load_policy
from kubus.actors.apiserver.storage.encryption.configuration import read_encryption_rules
from kubus.actors.kubelet.devices import cdi
from kubus.actors.kubelet.pods.config.manifest import InvalidManifestError, read_manifest
from kubus.actors.kubelet.pods.config.static_pods import StaticPods, _read_manifest_file
from kubus.api.config import AccessConfig, ApiServerConfig, AuditConfig, ClusterConfig
from kubus.cluster.client.manifests import parse_manifest
from kubus.cluster.keys import kubeconfig_merge
from kubus.cluster.keys.user_kubeconfig import KubeconfigUpdateError, merge_context
from kubus.cluster.up.manifests import ManifestError, read_manifests
from kubus.explore.scenario import ExplorationError, load_scenario
from kubus.runtime import config
from kubus.runtime.user_files.documents import MANIFESTS, SETTINGS, parse_document, parse_documents
from kubus.runtime.user_files.files import UserFileError
from kubus.runtime.user_files.syntax import Limits
from kubus.runtime.user_files.writing import dump_api_yaml, dump_yaml
from tests.support import installed

ROOT = Path(__file__).parents[2]
HEAD = "apiVersion: v1\nkind: Sample\nmetadata: {name: a}\n"
JSON = '{"apiVersion": "v1", "kind": "Sample", "metadata": {"name": "a"}, "v": %s}'
POD = "{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {containers: [{name: c, image: i}]}}"
KUBECONFIG = """kind: Config
apiVersion: v1
clusters: [{name: k, cluster: {}}]
users: [{name: k, user: {}}]
contexts: [{name: k, context: {}}]
current-context: k
"""


@pytest.fixture
def file(tmp_path):
    return tmp_path / "input.yaml"


def test_only_the_reader_uses_a_yaml_library():
    uses_yaml = re.compile(r"^\s*(import|from) (yaml|ruamel)\b|msgspec(\.| import .*)yaml", re.MULTILINE)
    sources = {path.resolve() for top in ("actors", "bus", "kubus", "runtime") for path in (ROOT / top).rglob("*.py")}
    users = {str(path.relative_to(ROOT.resolve())) for path in sources if uses_yaml.search(path.read_text())}
    assert {str(Path(name).parent) for name in users} == {"runtime/user_files"}


def test_the_documented_limits_are_those_of_the_reader():
    page = (ROOT / "docs/reference/input-files.md").read_text()
    for size, depth, values in (MANIFESTS.limits, SETTINGS.limits):
        assert f"| {size >> 20} MiB | {depth} | {values:,} |" in page


# The content of a file, and the field `v` of its objects.
KUBECTL_CASES = [
    *((f"\ufeff{HEAD}v: é😀\r\n".encode(encoding), ["é😀"]) for encoding in ("utf-8", "utf-16-le", "utf-16-be")),
    (f"{HEAD}v: 1 # é".encode("latin-1"), [1]),
    (f"---\n{HEAD}v: 1\n---\n# nothing\n---\n\ufeff{HEAD}v: 2\n---\n", [1, 2]),
    (f"{HEAD}v: 1\nv: 2", [2]),
    (f"{HEAD}v: |\n  text", ["text\n"]),
    (f"{HEAD}v: [&a 1, &a 2, *a, <<, 2024-02-30, ! 12]", [[1, 2, 2, "<<", "2024-02-30", "12"]]),
    (HEAD + "v: {a: 1, <<: [{a: 2, b: 2}, {b: 3, c: 3}], c: 4}", [{"a": 2, "b": 2, "c": 4}]),
    (f"{HEAD}v: [{'9' * 30}, {'9' * 5000}]", [[1e30, "9" * 5000]]),
    (JSON % r'"\ud83d\ude00 \ud83d \/"', ["😀 \ufffd /"]),
    (JSON % '"\x7f\x85"', ["\x7f\x85"]),
    (JSON % 1 + JSON % 2 + "\n" + JSON % 3, [1, 2, 3]),
    (JSON % 1 + f"\n---\n{HEAD}v: 2", [1, 2]),
    (JSON % "[y, 1,]", [[True, 1]]),
    ("{apiVersion: v1, kind: SampleList, items: [{metadata: {name: a}, v: 1}]}", [1]),
    ("apiVersion: v1\nkind: List\nitems:\n", []),
]


@pytest.mark.processes
def test_manifests_have_the_values_that_kubectl_reads(tmp_path):
    for index, (content, _) in enumerate(KUBECTL_CASES):
        (tmp_path / f"{index:02}.yaml").write_bytes(content if isinstance(content, bytes) else content.encode())
    expected = [value for _, values in KUBECTL_CASES for value in values]
    assert [obj["v"] for obj in parse_manifest(tmp_path)] == expected
    kubectl = shutil.which("kubectl", path=installed.search_path())
    assert kubectl is not None, "install the kubectl extra"
    command = [kubectl, "label", "--local", "--kubeconfig=/dev/null", "-f", tmp_path, "-o", "json", "a=b"]
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    assert [obj["v"] for obj in json.loads("[" + output.replace("}\n{", "},{") + "]")] == expected


def read_authentication(path):
    return load_authentication(ApiServerConfig(authentication=AccessConfig(config_file=str(path))), path.parent)


READERS = {
    "config": (lambda path: config.load(path, ClusterConfig), config.ConfigError),
    "start-up manifests": (lambda path: read_manifests([str(path)]), ManifestError),
    "apply": (parse_manifest, UserFileError),
    "scenario": (load_scenario, ExplorationError),
    "static Pod": (lambda path: read_manifest(_read_manifest_file(path), str(path), "w1"), InvalidManifestError),
    "kubeconfig": (lambda path: merge_context(path.parent, KUBECONFIG, path, print), KubeconfigUpdateError),
    "audit": (lambda path: load_policy(AuditConfig(policy_file=str(path)), path.parent), InvalidAuditPolicyError),
    "authentication": (read_authentication, InvalidConfigurationError),
    "encryption": (read_encryption_rules, InvalidConfigurationError),
    "CDI": (cdi._read_spec_file, UserFileError),
}
ALIAS_BOMB = b"[&a0 [x, x], %s]" % b", ".join(b"&a%d [*a%d, *a%d]" % (n + 1, n, n) for n in range(25))
INVALID_SECOND_LINES = {
    b"- " * 100_000: "max depth",
    b'{"a":' * 100_000: "max depth",
    b"a: " + ALIAS_BOMB: "excessive aliasing",
    b"a: &a [*a]": "excessive aliasing",
    b"a: 'hunter2": "YAML",
    b"a: *hunter2": "YAML",
    b"a: hunter2\x07": "YAML",
    b"a: !hunter2": "tag",
    b"a: !!int hunter2": "tag",
    b"a: hunter2\xe9": "not UTF-8",
    b'{"a": %s}' % (b"9" * 5000): "too large",
}


@pytest.mark.parametrize("reader", READERS)
def test_an_invalid_file_gets_a_short_error_with_its_line_and_without_its_values(file, reader):
    read, error_type = READERS[reader]
    for line, problem in INVALID_SECOND_LINES.items():
        file.write_bytes(b"\n" + line)
        with pytest.raises(error_type, match=r"input.yaml(:2:|.*line 2\b)") as error:
            read(file)
        message = str(error.value).replace(str(file), "")
        assert problem in message and "hunter2" not in message and len(message) < 200
    os.truncate(file, 3 << 30)
    with pytest.raises(error_type, match="input.yaml: more than the size limit"):
        read(file)
    file.unlink()


@pytest.mark.parametrize(
    ("reader", "text", "message"),
    [
        ("apply", JSON % 1 + "\n\n---\na:\n\tb: 1", ":5: not YAML: .* instead of tabs"),
        ("apply", "```yaml\na: 1\n```", ":1: not YAML: .* Markdown fence"),
        ("apply", "a:\xa01\nb: 2", ":2: not YAML: .* no-break spaces"),
        ("apply", '// note\n{\n"a": 1}', ":3: not YAML: .* not with //"),
        ("start-up manifests", f"kind: List\nitems:\n- {JSON % 1}\n- {{}}", r"'Kind' is missing \(line 4\)"),
        ("start-up manifests", HEAD.replace("a}", "a, namespace: no}"), r"namespace must be a string.*\(line 3\)"),
        ("config", '{"nodes": {},\n"name": 1.10}', ':2: name: .* in quotes: "1.10"'),
        ("config", "nodes: {}\n---\nname: a", ":3: expected a single document"),
        ("config", "nodes: {}\napiserver: {port: 22:22}", ":2: apiserver.port: expected an integer"),
        ("scenario", "checks: []\nsteps: []\nchecks: []", r":3: checks: given twice \(also in line 1\)"),
        ("scenario", "steps:\n- run: a\n  run: b", r":3: steps\[0\].run: given twice"),
        ("scenario", "steps:\n- run: a\n- apply: ''", ":3: entry 2 of steps: expected"),
        ("static Pod", HEAD + "spec:\n  containers:\n  - name: 1", ":6: not a valid v1 Pod"),
        ("audit", "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules:\n- level: All", r":4: rules\[0\].level"),
    ],
)
def test_errors_give_the_line_of_their_cause(file, reader, text, message):
    read, error_type = READERS[reader]
    file.write_text(text)
    with pytest.raises(error_type, match=message):
        read(file)


@pytest.mark.parametrize(
    ("allowed", "excess", "problem"),
    [
        ("- &a [[1]]\n- *a\n", "- [*a]", "max depth"),
        ("--- 1\n" * 12, "--- 1", "more than 12 values"),
        (f"- &a {'x' * 60}\n- *a\n- *a\n", "- *a", "more than 200 characters"),
    ],
)
def test_limits_count_aliases_and_all_documents(allowed, excess, problem):
    rules = MANIFESTS._replace(limits=Limits(max_bytes=100, max_depth=3, max_values=12))
    assert [document.value for document in parse_documents(allowed, "a", rules)] == list(yaml.safe_load_all(allowed))
    with pytest.raises(UserFileError, match=problem):
        list(parse_documents(allowed + excess, "a", rules))


def test_aliases_are_separate_copies():
    first, second = parse_manifest(HEAD + "v: [&a {b: []}, *a]")[0]["v"]
    assert first == second and first["b"] is not second["b"]


def test_a_directory_is_read_in_order_and_everything_skipped_is_named(tmp_path, file):
    directory = tmp_path / "app"
    (directory / "b").mkdir(parents=True)
    for name in ("c.json", "b/x.yml", "a.yaml", ".hidden.yaml", "upper.YAML"):
        (directory / name).write_text(f"{HEAD}v: {name}")
    (directory / "d.yaml").symlink_to("a.yaml")
    (directory / "loop").symlink_to(".")
    (directory / "e.yaml").write_text(f"{HEAD}v: first\nv: last\n--- {{}}")
    (directory / "f.yaml").touch()
    warnings = []
    objects = [obj.content for obj in read_manifests([str(directory)], warnings.append)]
    assert [obj["v"] for obj in objects] == ["a.yaml", "b/x.yml", "c.json", "a.yaml", "last"]
    assert [warning.removeprefix(str(directory)) for warning in warnings] == [
        ": skipped .hidden.yaml (hidden)",
        ": skipped loop (links to directories are not followed)",
        ": skipped upper.YAML (the extension is not one of .yaml, .yml, .json)",
        "/e.yaml:5: v: given twice; the value in line 4 is ignored",
        "/e.yaml: skipped documents without an object (line 6)",
        "/f.yaml: contains no objects",
    ]
    file.write_text("setup: [{apply: app}]")
    assert load_scenario(file).setup[0].objects == parse_manifest(directory) == objects


@pytest.mark.parametrize("reader", ["start-up manifests", "static Pod", "audit", "authentication", "encryption", "CDI"])
def test_a_file_that_is_read_repeatedly_cannot_be_a_pipe(file, reader):
    read, error_type = READERS[reader]
    os.mkfifo(file)
    with pytest.raises(error_type, match="a pipe or device"):
        read(file)


@pytest.mark.processes
def test_a_named_pipe_is_read_within_the_size_limit(file, monkeypatch):
    file.write_text(HEAD)
    monkeypatch.chdir(file.parent)
    with subprocess.Popen(["echo", "steps: [{apply: input.yaml}]"], stdout=subprocess.PIPE) as writer:
        assert load_scenario(Path(f"/dev/fd/{writer.stdout.fileno()}")).steps[0].description == "apply Sample a"
    with pytest.raises(config.ConfigError, match="size limit"):
        config.load(Path("/dev/zero"), ClusterConfig)


def test_the_kubelet_reports_the_files_that_it_skips(tmp_path, caplog):
    for name in ("a.yaml", "b.yaml", "c.txt"):
        (tmp_path / name).write_text(POD % "web")
    static_pods = StaticPods(tmp_path, "w1", MagicMock(), list, lambda: None, MagicMock(), log := MagicMock())
    for _ in range(2):
        assert list(static_pods._read_manifests()) == ["default/web-w1"]
    duplicate, extension = (call.kwargs["reason"] for call in log.warning.call_args_list)
    assert "b.yaml: skipped" in duplicate and "skipped c.txt" in extension
    (tmp_path / "a.yaml").write_text("kind: a/b\ndevices: [1]")
    assert cdi._load_cdi_devices([tmp_path]) == {} and "a.yaml:2: devices" in caplog.text


def test_config_values_depend_on_the_type_of_their_key():
    text = b"""
name: 2024-02-30
component_metrics: n
controllers: {lease_duration_s: 1:30, renew_deadline_s: 1e1}
nodes:
  n: &worker {roles: [kubelet], labels: {on: y, 010: 1e3, at: 12:30}}
  y: {roles: [proxy], <<: *worker}
---
"""
    loaded = config.parse(text, "a", ClusterConfig)
    cluster = loaded.value
    assert (cluster.name, cluster.component_metrics) == ("2024-02-30", False)
    assert (cluster.controllers.lease_duration_s, cluster.controllers.renew_deadline_s) == (90, 10)
    assert cluster.nodes["n"].labels == cluster.nodes["y"].labels == {"on": "y", "010": "1e3", "at": "12:30"}
    assert cluster.nodes["y"].roles == ["proxy"] and loaded.lines["nodes", "y", "labels"] == 6


def test_objects_in_a_scenario_are_manifests(file):
    file.write_text(f"steps:\n- apply: {JSON % '[12:30, 2024-03-05, y]'}\n- delete: {{resource: pods, name: y}}")
    apply, delete = load_scenario(file).steps
    assert (apply.objects[0]["v"], delete.description) == (["12:30", "2024-03-05", True], "delete pods y")


def test_n_turns_off_anonymous_requests(file):
    def read(word):
        head = "apiVersion: apiserver.config.k8s.io/v1\nkind: AuthenticationConfiguration\n"
        file.write_text(f"{head}anonymous: {{enabled: {word}}}")
        return read_authentication(file).anonymous_paths

    assert read("n") == read("false") != read("y")
    with pytest.raises(InvalidConfigurationError, match=":3: anonymous.enabled: expected true or false"):
        read("never")


def test_encryption_keys_keep_the_names_in_stored_values(file):
    names = {"1.0": "1.0", "12:30": "750", "n": "n", "2024-03-05T10:00:00Z": "2024-03-05 10:00:00+00:00"}
    secret = "1" * 32
    keys = ", ".join(f"{{name: {name}, secret: {secret}}}" for name in names)
    head = "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\n"
    file.write_text(f"{head}resources: [{{resources: [secrets], providers: [aesgcm: {{keys: [{keys}]}}]}}]")
    secrets = {key.name: key.secret for key in read_encryption_rules(file)[0].providers[0].keys}
    assert secrets == dict.fromkeys(names.values(), base64.b64decode(secret))


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_token_file_from_a_spreadsheet_is_read(file, encoding, caplog):
    file.write_text("secret,jane,1,dev,ops\r\n,,,,\r\n", encoding)
    assert StaticTokenAuthenticator(file).authenticate("secret") is not None
    assert "line 1: columns after the fourth are ignored" in caplog.text


@pytest.mark.parametrize(
    "existing",
    [
        "kind: Config # é\nv: [12:30, 2024-02-30, 'y', y, '1e3', !!str 09, 010, =, 'null', {a: }]",
        json.dumps({"kind": "Config", "v": ["😀 # text", "n", 1e30]}, indent="\t"),
    ],
)
def test_a_kubeconfig_merge_keeps_the_values_of_the_user(file, existing):
    file.write_text(existing, "utf-16")
    merge_context(file.parent, KUBECONFIG, file, print)
    merged = file.read_text()
    assert parse_document(merged, "a", MANIFESTS).value["v"] == parse_document(existing, "a", MANIFESTS).value["v"]
    assert kubeconfig_merge.current_context(merged) == "k" and merged.count("#") == 1


TEXTS = st.text(max_size=5) | st.sampled_from(["y", "1e3", "09", "0o7", "12:30", "<<", "~", "2024-02-30", "a\nb"])
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**63), 2**63) | TEXTS,
    lambda values: st.lists(values, max_size=3) | st.dictionaries(TEXTS, values, max_size=3),
    max_leaves=8,
)


@given(st.dictionaries(TEXTS, VALUES, max_size=3))
def test_written_values_are_read_back(value):
    for text in (
        dump_yaml(value),
        dump_api_yaml(value),
        json.dumps(value),
        json.dumps(value, indent="\t", ensure_ascii=False),
    ):
        assert parse_document(text, "a", MANIFESTS).value == parse_document(text, "a", SETTINGS).value == value
    assert yaml.safe_load(dump_yaml(value)) == yaml.safe_load(dump_api_yaml(value)) == value


def test_too_many_values_are_rejected_before_any_document_is_built():
    rules = MANIFESTS._replace(limits=Limits(max_bytes=100, max_depth=3, max_values=12))
    with pytest.raises(UserFileError, match="file:10: more than 12 values"):
        next(parse_documents("---\na: b\n" * 5, "file", rules))
