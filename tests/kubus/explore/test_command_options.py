"""The effect of the options of `kubus explore`, on the fake testbed."""

import itertools
import json
import signal
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from kubus.cli.debugging import explore
from kubus.cluster import exits
from kubus.explore import exploration, testbed
from kubus.explore.scenario import Scenario
from tests.kubus.explore.fake_testbed import FakeTestbed, use_virtual_time
from tests.kubus.explore.scripts import give_up_after_an_error

INCONCLUSIVE = 7


def write_until_it_works(api):
    for number in range(6):
        while not api.write({"state": str(number)}):
            yield 0.1


@pytest.fixture
def clusters(monkeypatch):
    """The config of each cluster that the command has started, and whether it was to have real nodes."""
    started = []

    def start_cluster(config, *, real):
        started.append(SimpleNamespace(config=config, real=real, end=list))
        return started[-1]

    monkeypatch.setattr(testbed, "start_cluster", start_cluster)
    return started


@pytest.fixture
def run(monkeypatch, tmp_path, clusters):
    """Runs the command, and returns its output and the faults that it has tried."""
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(signal, "signal", lambda number, handler: None)
    Path("scenario.yaml").write_text("steps: []")

    def run(script, *options: str, status: int = exits.OK) -> tuple[str, list[str]]:
        fake = FakeTestbed(script, Scenario([], [], []))
        monkeypatch.setattr(exploration, "Testbed", lambda *arguments: fake)
        use_virtual_time(monkeypatch, fake, explore)
        words = ["scenario.yaml", "--jobs=1", "--faults=500", "--json=result.json", *options, "--", "true"]
        result = CliRunner().invoke(explore.command, words, catch_exceptions=False)
        assert result.exit_code == status, result.output
        outcomes = [] if status == exits.USAGE else json.loads(Path("result.json").read_text())["outcomes"]
        return result.output, [each["fault"] for each in outcomes]

    return run


def test_shards_divide_the_faults_and_a_replay_tries_one(run):
    _, faults = run(write_until_it_works)
    parts = [run(write_until_it_works, "--shards=2", f"--shard={number}")[1] for number in (1, 2)]
    assert all(parts) and sorted(itertools.chain(*parts)) == sorted(faults)
    assert run(write_until_it_works, f"--replay={faults[2]}")[1] == [faults[2]]


def test_a_run_with_a_budget_continues_the_last_one_unless_it_is_fresh(run):
    first, continued, fresh = (run(write_until_it_works, "--budget=7", *more)[1] for more in ([], [], ["--fresh"]))
    assert first == fresh and len(first) < len(continued) < 6


def test_the_first_finding_can_end_the_exploration(run):
    assert len(run(give_up_after_an_error, status=exits.FAILURE)[1]) == 3
    assert len(run(give_up_after_an_error, "--fail-fast", status=exits.FAILURE)[1]) == 1


def test_the_startup_timeout_limits_the_wait_for_the_first_request(run):
    def start_slowly(api):
        yield 20.0
        yield from write_until_it_works(api)

    assert "no request within 10 s" in run(start_slowly, "--startup-timeout=10", status=INCONCLUSIVE)[0]
    assert run(start_slowly)[1]


def test_the_step_timeout_limits_how_long_objects_may_change(run):
    def count_for_a_while(api):
        for number in range(20):
            while not api.write({"state": str(number)}):
                yield 0.1
            yield 0.5

    assert "keeps changing (--step-timeout)" in run(count_for_a_while, "--step-timeout=2", status=exits.USAGE)[0]
    assert run(count_for_a_while)[1]


@pytest.mark.processes
def test_the_command_timeout_limits_a_command_of_the_scenario(run, monkeypatch):
    monkeypatch.setattr(FakeTestbed, "_async", SimpleNamespace(_enter_network=()), raising=False)
    monkeypatch.setattr(FakeTestbed, "data_dir", Path.cwd(), raising=False)
    Path("kubeconfig").touch()
    Path("scenario.yaml").write_text("steps: [{run: sleep 600}]")
    assert "timed out after 0.1 s" in run(write_until_it_works, "--command-timeout=0.1", status=exits.USAGE)[0]


def test_the_quiet_period_decides_when_a_step_is_over(run):
    def write_again_much_later(api):
        for number in range(2):
            while not api.write({"state": str(number)}):
                yield 0.1
            yield 8.0

    assert [len(run(write_again_much_later, *more)[1]) for more in ([], ["--quiet=10"])] == [1, 2]


def test_the_options_of_the_cluster_reach_it(run, clusters):
    Path("cluster.yaml").write_text("{nodes: {only: {roles: [state, apiserver]}}, controllers: {disabled: [job]}}")
    run(write_until_it_works)
    options = ("--kubernetes-version=1.33", "--real-nodes", "--disable-controllers=deployment, cronjob")
    run(write_until_it_works, "--config=cluster.yaml", *options)
    default, chosen = clusters
    assert (default.real, chosen.real) == (False, True)
    assert default.config.kubernetes_version != chosen.config.kubernetes_version == "1.33"
    assert ([*chosen.config.nodes], chosen.config.controllers.disabled) == (["only"], ["job", "deployment", "cronjob"])
