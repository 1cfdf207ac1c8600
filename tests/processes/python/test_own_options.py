"""Suites that have their own option or config key with a name of the pytest plugin. A mock replaces the cluster."""

import os
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import pytest

from kubus.testing.redirected_suite import RedirectedSuite

pytest_plugins = ["pytester"]
PLUGIN = ("-p", "kubus.testing.plugin")
DEFINITION = """
def pytest_addoption(parser):
    parser.addoption("--kubus", action="store_true")
"""
# By place: the files, and the arguments that load the plugins.
PLACES = {
    "root conftest": ({"conftest.py": DEFINITION}, PLUGIN),
    "conftest in tests": ({"tests/conftest.py": DEFINITION}, PLUGIN),
    "conftest in testpaths": ({"checks/conftest.py": DEFINITION, "pytest.ini": "[pytest]\ntestpaths = c*s ."}, PLUGIN),
    "earlier plugin": ({"own.py": DEFINITION}, ("-p", "own", *PLUGIN)),
    "later plugin": ({"own.py": DEFINITION}, (*PLUGIN, "-p", "own")),
    "plugin of a conftest": ({"own.py": DEFINITION, "conftest.py": "pytest_plugins = ['own']"}, PLUGIN),
    "imported hook": ({"own.py": DEFINITION, "conftest.py": "from own import pytest_addoption"}, PLUGIN),
    "group of the same name": ({"conftest.py": DEFINITION.replace("parser.", "parser.getgroup('kubus').")}, PLUGIN),
    "constant": ({"conftest.py": "FLAG = '--kubus'" + DEFINITION.replace('"--kubus"', "FLAG")}, PLUGIN),
    "conftest that loads Kubus": ({"conftest.py": "pytest_plugins = ['kubus.testing.plugin']" + DEFINITION}, ()),
}


@pytest.fixture
def start(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> Iterator[mock.Mock]:
    """The mock that is called instead of starting the suite's cluster."""
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setenv("KUBECONFIG", "own")
    monkeypatch.setattr("kubus.harness.suite.Guardian", mock.Mock())
    monkeypatch.setattr("kubus.harness.suite._purge", lambda data_dir, _: data_dir.rmdir())
    pytester.syspathinsert()
    with mock.patch.object(RedirectedSuite, "_start_cluster", autospec=True) as start:
        start.side_effect = lambda suite: suite.cluster.skip_start()
        yield start


def passes(pytester: pytest.Pytester, files: dict[str, str], condition: str, *arguments: str) -> None:
    test = f"import os\ndef test_it(pytestconfig):\n    config = pytestconfig\n    assert {condition}"
    for name, text in ({"test_it.py": test} | files).items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)
    pytester.runpytest_inprocess(*arguments).assert_outcomes(passed=1)


IS_REDIRECTED = "os.environ['KUBECONFIG'] != 'own'"


@pytest.mark.parametrize("is_given", [False, True])
@pytest.mark.parametrize("place", PLACES)
def test_the_flag_has_only_the_meaning_of_the_suite(pytester, start, place: str, is_given: bool) -> None:
    files, plugins = PLACES[place]
    passes(pytester, files, f"config.getoption('--kubus') is {is_given}", *plugins, *["--kubus"] * is_given)
    start.assert_not_called()


@pytest.mark.parametrize("flag", ["--kubus", "--kubus-keep", "--kubus-artifacts"])
@pytest.mark.parametrize("value", ["", "given"])
def test_an_option_of_the_suite_has_its_own_type_and_default(pytester, start, flag: str, value: str) -> None:
    files = {"conftest.py": f"def pytest_addoption(parser): parser.addoption('{flag}', default='usual')"}
    condition = f"config.getoption('{flag}') == '{value or 'usual'}'"
    passes(pytester, files, condition, *PLUGIN, *[f"{flag}={value}"] * bool(value))
    start.assert_not_called()


@pytest.mark.parametrize("place", ["root conftest", "earlier plugin", "later plugin"])
@pytest.mark.parametrize("value", ["true", "staging"])
def test_the_config_key_has_only_the_meaning_of_the_suite(pytester, start, place: str, value: str) -> None:
    files, plugins = PLACES[place]
    files = dict.fromkeys(files, "def pytest_addoption(parser): parser.addini('kubus', 'The target.')")
    passes(pytester, files, f"config.getini('kubus') == '{value}'", *plugins, "-o", f"kubus={value}")
    start.assert_not_called()


def test_another_flag_can_store_its_value_as_kubus(pytester, start) -> None:
    files = {"conftest.py": DEFINITION.replace('"--kubus"', '"--with-cluster", dest="kubus"')}
    passes(pytester, files, "config.option.kubus", *PLUGIN, "--with-cluster")
    start.assert_not_called()


def test_a_conftest_that_is_loaded_during_the_collection_can_define_the_flag(pytester, start) -> None:
    files = {"a/b/conftest.py": DEFINITION, "a/b/test_none.py": ""}
    passes(pytester, files, "config.getoption('--kubus') is False", *PLUGIN)


def test_the_redirection_is_undone_if_the_suite_computes_the_name(pytester, start) -> None:
    files = {"conftest.py": DEFINITION.replace('"--kubus"', '"--" + "kubus"')}
    passes(pytester, files, f"config.getoption('--kubus') and not {IS_REDIRECTED}", *PLUGIN, "--kubus")
    assert not start.call_args.args[0].cluster.scratch_dir.exists()


def test_the_config_key_redirects_a_suite_with_its_own_flag(pytester, start) -> None:
    condition = f"{IS_REDIRECTED} and not config.getoption('--kubus')"
    passes(pytester, {"conftest.py": DEFINITION}, condition, *PLUGIN, "-o", "kubus=true", "--kubus-keep")


def test_the_flag_stays_for_a_suite_that_only_reads_it(pytester, start) -> None:
    conftest = f"""import os
assert {IS_REDIRECTED}
def pytest_addoption(parser): parser.addoption("--slow", help="--kubus")
def pytest_configure(config): assert config.getoption("--kubus") and config.option.kubus_artifacts == "saved"
"""
    os.mkdir("saved")  # as a path to test, it would keep pytest from loading the conftest file early
    files = {"tests/conftest.py": conftest, "unrelated/conftest.py": DEFINITION}
    arguments = ("--kubus", "--kubus-artifacts", "saved", "--slow=1", "--ignore=unrelated")
    passes(pytester, files, IS_REDIRECTED, *PLUGIN, *arguments)


def test_the_flag_is_refused_if_a_conftest_loads_the_plugin(pytester, start) -> None:
    pytester.makeconftest("pytest_plugins = ['kubus.testing.plugin']")
    pytester.runpytest_inprocess("--kubus").stderr.fnmatch_lines(["*--kubus must act before conftest.py is imported*"])
