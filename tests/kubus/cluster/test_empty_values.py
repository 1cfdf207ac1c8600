"""The command line refuses an empty value, as from an unset shell variable, unless it has a meaning."""

import click
import pytest
from click.testing import CliRunner

from kubus.cli.root import kubus
from tests.compatibility.interface import click_commands

pytestmark = pytest.mark.processes

# Besides these, an empty value is accepted where it is the default.
MEANINGFUL = {
    *(f"{command} words" for command in ("envtest", "explore", "run", "shell")),
    "kubectl arguments",
    *(f"{command} namespace" for command in ("history", "trace")),  # the cluster scope
    "trace otlp",  # the flag without a URL
    *(f"{command} node_image" for command in ("run", "up")),  # the default image
    "kubeconfig groups",  # no further group
    *(f"kind load {source} node_lists" for source in ("docker-image", "image-archive")),  # all nodes
    # As in kind, these select the default cluster. It is deleted only if it was created with an empty name too.
    "kind delete cluster name",
    *(f"kind {command} name" for command in ("export kubeconfig", "export logs", "get kubeconfig", "get nodes")),
    *(f"kind load {source} name" for source in ("docker-image", "image-archive")),
}


def accepts_empty_value(command, parameter, text=""):
    try:
        parameter.type.convert(text, parameter, click.Context(command))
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


def test_a_list_that_is_empty_by_default_may_consist_of_separators():
    explore = dict(click_commands())["command kubus explore"]
    (faults,) = (parameter for parameter in explore.params if parameter.name == "faults")
    assert accepts_empty_value(explore, faults, ",")


@pytest.mark.parametrize(
    "words",
    [
        "kind delete clusters a ",
        "image remove ",
        "chaos --pods=a --namespace=",
        "kubeconfig --user=",
        "down --name=",
    ],
)
def test_a_command_fails_before_it_acts(tmp_path, words):
    places = dict.fromkeys(("KUBUS_DATA_HOME", "KUBUS_DATA_DIR", "KUBECONFIG"), str(tmp_path / "none"))
    result = CliRunner().invoke(kubus, words.split(" "), env=places)
    assert result.exit_code and " is empty" in result.output, result.output
