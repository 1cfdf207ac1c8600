"""Every call, command line, config, HTTP request and bus message of the latest release's manual is still accepted.

breaks.yaml lists the exceptions.
"""

import re
from pathlib import Path

import msgspec
import pytest
import yaml

import kubus
from kubus.api.config import ClusterConfig
from kubus.runtime.release import VERSION
from tests.compatibility import defaults, interface
from tests.releases import COMMITS, LATEST
from tests.support.pages import ROOT

RECORD = defaults.RECORDS / f"{LATEST}-{COMMITS[LATEST]}.txt"
RELEASED = interface.load(RECORD)
BREAKS = msgspec.convert(yaml.safe_load(Path(__file__).with_name("breaks.yaml").read_text()) or {}, dict[str, str])


@pytest.fixture(scope="module")
def routes():
    recorded = [name.split()[1:] for name in RELEASED if name.startswith("route ")]
    (version,) = {version for version, _ in recorded}
    return interface.api_routes(version, [path for _, path in recorded]) | interface.envtest_routes()


def differences(routes) -> set[str]:
    """Return a line for each change that can break a program of the release."""
    today = routes | interface.commands() | interface.pytest_options()
    today |= interface.config_keys() | interface.bus_methods()
    found = set()
    for name, released in RELEASED.items():
        try:
            parameters = interface.parameters(interface.resolve(name)) if ":" in name else today[name]
        except AttributeError, ImportError, KeyError:
            found.add(f"{name} is gone")
        else:
            found |= {f"{name} {reason}" for reason in interface.incompatibilities(released, parameters)}
    values = defaults.current(RELEASED)
    for key, value in defaults.load(defaults.DIRECTORY / RECORD.name).items():
        if values.get(key, value) != value:  # without a default, the parameter is gone or required
            found.add(f"{key} defaults to {values[key]}")
    return found


def test_only_the_listed_changes_break_programs(routes):
    found = differences(routes)
    assert sorted(found - BREAKS.keys()) == [], "undo these changes, or add them to tests/compatibility/breaks.yaml"
    assert sorted(BREAKS.keys() - found) == [], "remove these entries from tests/compatibility/breaks.yaml"


def test_a_missing_name_and_a_changed_default_are_detected(routes, monkeypatch):
    before, commands = differences(routes), dict(interface.click_commands())
    monkeypatch.delattr(kubus.Actor, "lead")
    monkeypatch.setitem(kubus.connect.__kwdefaults__, "name", "other")
    monkeypatch.setattr(commands["command kubus kill"].params[-1], "default", "TERM")
    up = commands["command kubus up"]
    monkeypatch.setattr(up, "params", [each for each in up.params if each.name != "detach"])
    assert differences(routes) - before >= {
        "kubus:Actor.lead is gone",
        "kubus:connect name defaults to 'other'",
        "command kubus kill --signal defaults to 'TERM'",
        "command kubus up --detach is gone",
    }


def test_a_new_config_key_is_saved_only_if_it_is_set():
    """Otherwise no cluster could be rolled back, because the previous release rejects keys that it does not know."""
    new = {
        f"{section}.{field.encode_name}": field.default_factory if field.default is msgspec.NODEFAULT else field.default
        for section, kind in interface._structs("config", msgspec.inspect.type_info(ClusterConfig))
        for field in msgspec.structs.fields(kind.cls)
        if section in RELEASED and field.encode_name not in [key.rstrip("=") for key in RELEASED[section]]
    }
    assert {key: default for key, default in new.items() if default is not msgspec.UNSET} == {}


def test_only_the_latest_release_has_a_record():
    assert sorted(defaults.RECORDS.rglob("*.txt")) == [RECORD, defaults.DIRECTORY / RECORD.name]
    assert {"command kubus up", "config.network", "method state.status request"} <= RELEASED.keys()
    assert VERSION not in COMMITS


def test_a_new_record_has_what_the_manual_imports_and_no_internal_name(monkeypatch):
    monkeypatch.chdir(ROOT)
    names = interface.python_api()
    pages = [ROOT / "README.md", *ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/*.py")]
    imports = [match for page in pages for match in re.findall(r"from (kubus\S*) import (\w+)", page.read_text())]
    assert imports and {f"{module}:{name}" for module, name in imports} <= names.keys()
    assert {"kubus.bus:Client.request", "kubus:Actor.log", "kubus.testing.cluster:Cluster.wait"} <= names.keys()
    assert not {"bus:Client", "kubus.bus:Client.requests_sent", "kubus:WorkQueue.end_step"} & names.keys()
    assert names["kubus:Timeline"] == [interface.NOT_CALLABLE]


def test_a_new_record_keeps_the_python_names_of_the_release(monkeypatch):
    """A record has only the names that the manual or a docstring shows, so a shorter text could withdraw a promise."""
    monkeypatch.chdir(ROOT)
    names = interface.python_api()
    assert [name for name in RELEASED if ":" in name and name not in names and f"{name} is gone" not in BREAKS] == []


def test_new_config_keys_are_not_recorded_unless_they_are_set():
    """The previous release reads the recorded config after a rollback, and rejects unknown keys."""
    config = msgspec.to_builtins(msgspec.convert({"nodes": {"m1": {"roles": []}}}, ClusterConfig))
    sections = {"config": config, "config.nodes": config["nodes"]["m1"]}
    nested = {f"config.{name}": keys for name, keys in config.items() if isinstance(keys, dict)}
    sections = {name: keys for name, keys in nested.items() if name in RELEASED} | sections
    unknown = {name: keys.keys() - {key.rstrip("=") for key in RELEASED[name]} for name, keys in sections.items()}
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
