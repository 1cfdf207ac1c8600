"""Checks that the commands and configs in the documentation are valid.

Other tests run the examples through `tests.support.pages`, mostly on clusters.
"""

import base64
import re
import shlex
import shutil
import subprocess
import sys
from configparser import ConfigParser
from pathlib import Path
from typing import Any

import click
import msgspec
import pytest
import yaml

from kubus.actors.apiserver.admission.plugins import settings
from kubus.actors.apiserver.authentication import jwt_issuers
from kubus.actors.apiserver.authorization import authorization_config
from kubus.actors.apiserver.storage.encryption import configuration
from kubus.api.config import ApiServerConfig, ClusterConfig
from kubus.cli.root import kubus
from kubus.cluster.client import method_calls
from kubus.cluster.up.kubernetes_version import with_version
from kubus.cluster.up.plan import load_cluster
from tests.support.pages import PAGES, PART, ROOT, Example, all_examples, examples, site_text

COMMAND = re.compile(r"^(?:.*(?:\$|&&) )?(kubus (?!=).*)$", re.M)
IN_PROSE = re.compile(r"`(kubus [^`]+)`")
LEFT_OPEN = re.compile(r"Missing argument|requires an argument|does not exist|No such command 'COMMAND'")


def commands(page: Path) -> list[str]:
    """Return the `kubus` commands in a page's examples and inline code."""
    texts = [each.text.replace("\\\n", "") for each in all_examples() if each.page == page.name]
    typed = [command for text in texts for command in COMMAND.findall(text)]
    return typed + [" ".join(command.split()) for command in IN_PROSE.findall(PART.sub("", site_text(page)))]


def taken(words: list[str]) -> click.Context:
    """Parse a command without running it. Raises click's usage errors."""
    command: click.Command = kubus
    context = click.Context(kubus)
    while isinstance(command, click.Group) and words:
        name, found, words = command.resolve_command(context, words)
        assert name is not None and found is not None
        is_group = isinstance(found, click.Group)
        context = click.Context(found, context, name) if is_group else found.make_context(name, words, context)
        command = found
    return context


def wrong_with(command: str) -> str:
    """Return why a command is invalid, or an empty string. Missing arguments are allowed."""
    words = shlex.split(command.partition(" && ")[0], comments=True)[1:]
    placeholders = ("NODE", "NODES", "NAME", "$LEADER")  # for valid names
    words = ["w1" if word in placeholders else word for word in words]
    if words in (["--help"], ["--version"]):
        return ""
    try:
        params = taken(words).params
    except click.UsageError as error:
        return "" if LEFT_OPEN.search(error.format_message()) else error.format_message()
    actor, method = params.get("actor"), params.get("method")
    if words[0] != "call" or method is None or not method_calls.is_builtin_role(role := str(actor).partition("@")[0]):
        return ""
    answered = method_calls.control_methods() | method_calls.key_methods() | method_calls.role_methods(role)
    return "" if {method, f"{role}.{method}"} & answered.keys() else f"{role} has no method {method}"


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_documented_commands_are_valid(page: Path):
    wrong = {command: problem for command in commands(page) if (problem := wrong_with(command))}
    assert wrong == {}


def config_of(example: Example) -> dict[str, Any]:
    """Return the cluster config that an example contains, or an empty dict if it is not a config."""
    try:
        content = yaml.safe_load(example.text)
    except yaml.YAMLError:
        return {}
    is_one = isinstance(content, dict) and content.keys() <= set(ClusterConfig.__struct_fields__)
    return content if is_one else {}


CONFIGS = list(filter(config_of, all_examples()))


def test_examples_are_found():
    assert sum(len(commands(page)) for page in PAGES) > 100
    assert {"tour.md", "access.md", "security.md", "machines.md", "networking.md", "nodes.md"} <= {
        each.page for each in CONFIGS
    }


@pytest.mark.parametrize("example", CONFIGS, ids=lambda each: "-".join([each.page, *config_of(each)]))
def test_documented_configs_are_accepted_as_printed(example: Example, tmp_path: Path):
    """This includes the Kubernetes configuration formats that the API server reads."""
    (file := tmp_path / "cluster.yaml").write_text(example.text)
    apiserver = with_version(load_cluster(file).value).apiserver
    jwt_issuers.load_authentication(apiserver, tmp_path)
    settings.load_admission_settings(with_files(apiserver, tmp_path), tmp_path)
    authorization_config.load_authorizers(with_files(apiserver, tmp_path), tmp_path)


def with_files(config: ApiServerConfig, place: Path) -> ApiServerConfig:
    """Return the config with its paths in /etc/kubus replaced by existing files."""
    (place / "admission.yaml").write_text("{apiVersion: apiserver.config.k8s.io/v1, kind: AdmissionConfiguration}")
    cluster = "clusters: [{name: c, cluster: {server: 'https://authorizer.example.com'}}]"
    (place / "authorizer.kubeconfig").write_text(
        f"{{current-context: c, contexts: [{{name: c, context: {{cluster: c}}}}], {cluster}}}"
    )
    return msgspec.json.decode(msgspec.json.encode(config).replace(b"/etc/kubus", bytes(place)), type=ApiServerConfig)


def test_documented_encryption_configuration_is_valid():
    _, found = examples("security.md", "EncryptionConfiguration and KMS")
    key = base64.b64encode(bytes(32)).decode()
    text = found.replace("BASE64 OF 16, 24 OR 32 BYTES", key)
    (rule,) = configuration.parse_rules(yaml.safe_load(text), "docs/guides/security.md")
    assert len(rule.providers) == 3


@pytest.mark.processes
def test_documented_command_starts_one_actor(tmp_path):
    _, command = examples("CONTRIBUTING.md", "Debugging an actor")
    words = [sys.executable, *shlex.split(command.replace("/tmp/one", str(tmp_path)))[1:]]
    with subprocess.Popen(words, cwd=ROOT, stderr=subprocess.PIPE, text=True) as actor:
        assert actor.stderr is not None
        serving_line = next((line for line in actor.stderr if '"serving"' in line), "")
        actor.terminate()
    assert "state@m1" in serving_line


def test_documented_extras_environments_and_paths_exist():
    """The extras, tox environments and paths that these sections name exist. `.ci/machine` runs the commands."""
    parts = [("README.md", "Start"), ("README.md", "Test"), ("CONTRIBUTING.md", "Set up")]
    parts += [("CONTRIBUTING.md", "Running the tests"), ("benchmarks.md", "Running the benchmarks")]
    typed = "\n".join(each for part in parts for each in examples(*part))
    tox, setup = ConfigParser(), ConfigParser()
    tox.read(ROOT / "tox.ini")
    setup.read(ROOT / "setup.cfg")
    extras = {name for names in re.findall(r"\.\[([\w,]+)\]", typed) for name in names.split(",")}
    assert extras and extras <= set(setup["options.extras_require"])
    assert {f"testenv:{name}" for name in re.findall(r"tox .*-e ([\w-]+)", typed)} <= set(tox)
    paths = re.findall(r" +((?:tests|\.ci)/[\w/.]+)", typed)
    text = "".join(page.read_text() for page in PAGES)
    modules = [module.replace(".", "/") for module in re.findall(r"`python -m (tests\.[\w.]+)", text)]
    paths += [f"{module}/__main__.py" if (ROOT / module).is_dir() else f"{module}.py" for module in modules]
    assert [path for path in paths if not (ROOT / path).exists()] == []


@pytest.mark.processes
def test_machine_script_finds_the_readme_commands_or_fails(tmp_path: Path):
    (as_user, as_root, _), (_, test) = examples("README.md", "Start"), examples("README.md", "Test")
    expected = "\n".join([as_root, as_user, test]).replace("\\\n", "")
    assert subprocess.check_output([ROOT / ".ci/machine", "print"], text=True).strip() == expected
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    for phrase in ("## Start", " -m venv ~", "## Test"):
        (tmp_path / "README.md").write_text((ROOT / "README.md").read_text().replace(phrase, "reworded"))
        result = subprocess.run([tmp_path / ".ci/machine", "print"], capture_output=True, text=True)
        assert result.returncode != 0 and "README.md has no" in result.stderr


@pytest.mark.processes
def test_machine_script_rejects_an_unknown_mode():
    result = subprocess.run([ROOT / ".ci/machine", "test"], capture_output=True, text=True)
    assert result.returncode == 2 and "the mode must be" in result.stderr


def test_relative_links_lead_to_files():
    links = [(page, target) for page in PAGES for target in re.findall(r"\]\(([\w./-]+)[#)]", site_text(page))]
    assert len(links) > len(PAGES)
    assert [f"{page.name}: {target}" for page, target in links if not (page.parent / target).exists()] == []


def test_each_example_has_a_test():
    """A config is validated in this file. Any other example needs a test that requests its page or section."""
    sources = [path.read_text() for path in (ROOT / "tests").rglob("*.py")]

    def is_done(example: Example) -> bool:
        references = (f'examples("{example.page}")', f'("{example.page}", "{example.heading}")')
        return any(each in source for each in references for source in sources)

    assert {each[:2] for each in all_examples() if not config_of(each) and not is_done(each)} == set()
    files = [path.name for path in (ROOT / "examples").iterdir() if path.is_file()]
    assert [name for name in files if not any(f'"{name}"' in each for each in sources)] == []
