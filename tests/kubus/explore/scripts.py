"""Operators and scenarios for the fake testbed."""

import re
from pathlib import Path

import yaml

from kubus.explore.scenario import Action, IgnoreRule, Scenario, Variant, build_scenario


def give_up_after_an_error(api):
    for number in range(3):
        if not api.write({"state": str(number)}):
            return
        yield 0.1


def set_spec(value: str) -> Action:
    def work(api):
        assert value != "rejected" and api.spec_value != "final", "the webhook denied the request"
        api.spec_value = value

    return Action(f"set {value}", work)


def on_each_spec(handle):
    """`handle` receives the previous spec, and may return a generator of pauses."""

    def script(api):
        api.send("list")
        seen = ""
        while True:
            if api.spec_value != seen:
                previous, seen = seen, api.spec_value
                yield from handle(api, previous) or ()
            yield 0.1

    return script


def report_of_variants(explore, script, *values, **options):
    create = set_spec("small")
    variants = [
        Variant(value, Scenario([], [create, set_spec(value), create], []), Scenario([], [set_spec(value)], []))
        for value in values
    ]
    return explore(script, step=create.work, variants=variants, **{"fault": "update"} | options)


def explore_variants(explore, script, *values, **options) -> dict[str, str]:
    report = report_of_variants(explore, script, *values, **options)
    assert report.planned == len(report.outcomes)
    return {outcome.fault: outcome.verdict for outcome in report.outcomes}


def reconciling(handle):
    """Return an operator that writes once the step has asked for it, and then calls `handle`, also after a restart."""

    def script(api):
        api.send("list")
        while not api.is_requested:
            yield 0.1
        while not api.write({"state": "done"}):
            yield 0.1
        yield from handle(api) or ()

    return script


CORRECT = reconciling(lambda api: None)


def offered_rules(verdict) -> list[IgnoreRule]:
    entries = [re.search(r"add `(\{.*\})` to", reason)[1] for reason in verdict.reasons]
    return [*build_scenario(Path(), ignore=[yaml.safe_load(entry) for entry in entries]).ignore]
