"""Every call, command line, config and bus message that a release accepted is still accepted."""

from pathlib import Path

import msgspec
import pytest

from kubus.api.config import ClusterConfig
from tests.compatibility import interface

RELEASES = sorted((Path(__file__).parent / "releases").glob("*.txt"))

# Commit 1491554a inserted parameters into these signatures of 55727b9. Only one order can hold, and it is the later
# one. The config classes still accept every keyword of 55727b9.
REORDERED = [
    f"actors.api.config:{part}Config" for part in ("ApiServer", "Cluster", "Controller", "Kubelet", "Network", "Node")
]
REPLACED = "actors.api.network:node_suffix"


@pytest.fixture(scope="module")
def current():
    return interface.commands() | interface.config_keys() | interface.bus_methods()


def current_parameters(name, current):
    return interface.parameters(interface.resolve(name)) if ":" in name else current[name]


@pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.stem)
def test_released_signatures_are_still_accepted(release, current):
    released = interface.load(release)
    assert {"bus:Publisher", "command kubus up", "config.network", "method state.status request"} <= released.keys()
    if release.stem.endswith("55727b9"):
        released |= {name: ["*", *released[name]] for name in REORDERED}
        del released[REPLACED]
    broken = {}
    for name, parameters in released.items():
        try:
            reasons = interface.incompatibilities(parameters, current_parameters(name, current))
        except (AttributeError, ImportError, KeyError):
            reasons = ["is gone"]
        if reasons:
            broken[name] = reasons
    assert broken == {}


def test_new_config_keys_are_not_recorded_unless_they_are_set():
    """The previous release reads the recorded config after a rollback, and rejects unknown keys."""
    released = interface.load(RELEASES[-1])
    config = msgspec.to_builtins(msgspec.convert({"nodes": {"m1": {"roles": []}}}, ClusterConfig))
    sections = {"config": config, "config.nodes": config["nodes"]["m1"]}
    nested = {f"config.{name}": keys for name, keys in config.items() if isinstance(keys, dict)}
    sections = {name: keys for name, keys in nested.items() if name in released} | sections
    unknown = {name: keys.keys() - {key.rstrip("=") for key in released[name]} for name, keys in sections.items()}
    assert "config.apiserver" in unknown and {name: keys for name, keys in unknown.items() if keys} == {}


@pytest.mark.parametrize(
    ("changed", "reasons"),
    [
        (lambda a, b=1, *, c=2: None, []),
        (lambda a=0, b=1, c=2, d=3, *, e=4: None, []),
        (lambda a, b=1: None, ["c is gone"]),
        (lambda a, b, *, c=2: None, ["b is now required"]),
        (lambda a, b=1, *, c=2, d: None, ["d is now required"]),
        (lambda a, d=0, b=1, *, c=2: None, ["the positional parameters no longer begin with a, b"]),
        (lambda a, *, b=1, c=2: None, ["the positional parameters no longer begin with a, b"]),
        (7, ["is no longer callable"]),
    ],
)
def test_incompatible_changes_are_detected(changed, reasons):
    released = interface.parameters(lambda a, b=1, *, c=2: None)
    assert interface.incompatibilities(released, interface.parameters(changed)) == reasons
