"""The command line refuses an empty value, as from an unset shell variable, unless it has a meaning."""

import click
import pytest
from click.testing import CliRunner

from kubus.cli.main import kubus
from tests.compatibility.interface import click_commands

pytestmark = pytest.mark.processes

# Besides these, an empty value is accepted where it is the default.
MEANINGFUL = {
    *(f"{command} words" for command in ("envtest", "explore", "shell")),
    *(f"{command} namespace" for command in ("history", "trace")),  # the cluster scope
    "trace otlp",  # the flag without a URL
    # As in kind, these select the default cluster. None of them deletes anything.
    *(f"kind {command} name" for command in ("export kubeconfig", "export logs", "get kubeconfig", "get nodes")),
    *(f"kind load {source} name" for source in ("docker-image", "image-archive")),
}


def accepts_empty_value(command, parameter):
    try:
        parameter.type.convert("", parameter, click.Context(command))
    except click.BadParameter:
        return False
    return not getattr(parameter, "is_flag", False)


def test_only_the_listed_parameters_accept_an_empty_value():
    accepting = {
        f"{name.removeprefix('command kubus ')} {parameter.name}"
        for name, command in click_commands()
        for parameter in command.params
        if parameter.default != "" and accepts_empty_value(command, parameter)
    }
    assert accepting == MEANINGFUL


@pytest.mark.parametrize(
    "words",
    [
        "kind delete cluster --name=",
        "kind delete cluster",
        "kind delete clusters a ",
        "kind load docker-image a --nodes=,",
        "image remove ",
        "chaos --pods=a --namespace=",
        "kubeconfig --user=",
        "down --name=",
    ],
)
def test_a_command_fails_before_it_acts(tmp_path, words):
    places = dict.fromkeys(("KUBUS_DATA_HOME", "KUBUS_DATA_DIR", "KUBECONFIG"), str(tmp_path / "none"))
    result = CliRunner().invoke(kubus, words.split(" "), env=places | {"KIND_CLUSTER_NAME": ""})
    assert result.exit_code and " is empty" in result.output, result.output
