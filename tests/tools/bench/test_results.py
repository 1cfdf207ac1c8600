"""Tests of how a run of the benchmarks is recorded, resumed and rendered."""

import pytest

from tests.tools.bench import page, parts, results
from tests.tools.bench.results import PartResult, Run
from tests.tools.bench.run import open_run

SETUP = {"commit": "abc"}


def test_a_failed_part_keeps_its_values_and_is_repeated_alone(tmp_path):
    def failing():
        yield "idle", 8
        raise TimeoutError

    path, template = (
        tmp_path / "results.json",
        "{large.pods s}, {large-release.idle}, {large.pods / large-release.pods}",
    )
    open_run(path, SETUP, resume=False)
    list(parts.recorded((("pods", value) for value in (9000, 1, 1234)), "large", path))
    with pytest.raises(TimeoutError):
        list(parts.recorded(failing(), "large-release", path))
    assert page.fill(template, open_run(path, SETUP, resume=True)) == "1,230 s, 8, not measured"
    list(parts.recorded(iter([("idle", 0), ("pods", 3000)]), "large-release", path))
    assert page.fill(template, results.load(path)) == "1,230 s, 0, 0.41"
    with pytest.raises(KeyError):
        page.fill("{large.misspelled}", results.load(path))


def test_a_side_without_its_program_is_not_measured():
    template = "{rollout.checkout.gone_s}, {rollout.kwok.gone_s}"
    part = PartResult({"checkout.gone_s": [2]}, is_complete=True)
    run = Run("", SETUP, {"rollout": part})
    assert page.fill(template, run) == "2, not measured"
    part.samples["kwok.gone_s"] = [3]
    assert page.fill(template, run) == "2, 3"
    for misspelled in ("{rollout.kwok.misspelled}", "{misspelled.kwok.gone_s}"):
        with pytest.raises(KeyError):
            page.fill(misspelled, run)


def test_a_run_is_not_resumed_at_another_commit(tmp_path):
    open_run(tmp_path / "results.json", SETUP, resume=False)
    with pytest.raises(SystemExit, match="commit abc, not def"):
        open_run(tmp_path / "results.json", {"commit": "def"}, resume=True)


def test_operations_are_summarized_by_their_ratios():
    def part(kubus_ms):
        latencies = {"Create": 4, "Delete": 8, "Get": 2}
        samples = {f"kubernetes.{name}": [ms] for name, ms in latencies.items()}
        return PartResult(samples | {f"kubus.{name}": [kubus_ms] for name in latencies}, is_complete=True)

    rows = page.operation_rows(Run("", SETUP, {"operations": part(1), "distinct": part(2)})).splitlines()
    assert rows[0] == "| Create | 1 | 4 | 4 | 2 |"
    assert rows[3:] == ["| **Median of the writes** | | | 6 | 3 |", "| **Lowest of all** | | | 2 | 1 |"]


def test_the_pages_show_the_recorded_run():
    run = results.load(results.RESULTS)
    for path, text in page.render(run).items():
        assert path.read_text() == text, "edit tests/tools/bench/templates, and run `python -m tests.tools.bench.page`"
    # An earlier release that fails at full size cannot be repaired.
    unfinished = {name for name in parts.PAGE_PARTS if not run.parts[name].is_complete} - {"large-release"}
    assert not unfinished, "run `tox -e bench -- --resume`"
