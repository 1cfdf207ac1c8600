"""Compares many scenarios, and reports each difference with its fewest steps and a command that replays them."""

import asyncio
import json
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from tests.judges.differential.scenarios.runner import ATTEMPTS, Outcome, Runner
from tests.judges.differential.scenarios.steps import Step
from tests.support.report import excuse

COMMAND = "python -m tests.judges.differential.scenarios"
CONCURRENCY = 64  # scenarios mostly wait; this many keep two cores busy
SHRUNK = 3  # shrinking runs a scenario dozens of times
MAX_RETRIED_SHARE = 0.03  # Kubernetes has rare races; more retries point to a race in Kubus
CHANCE_RETRIES = 2  # are allowed in addition, because a small sample varies more
PROGRESS_EVERY = 50
SHOWN_DIFFERENCES = 8
SHOWN_CHARS = 400


@dataclass
class Report:
    outcomes: dict[str, Outcome] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)  # one description for each scenario that differs

    def check(self) -> None:
        """Fail if a scenario differs, or if too many agreed only in a later attempt."""
        assert not self.failures, "\n".join(self.failures)
        retried = {name: outcome.unrepeated[0] for name, outcome in self.outcomes.items() if outcome.unrepeated}
        excuse("retried scenarios", retried, limit=CHANCE_RETRIES + int(MAX_RETRIED_SHARE * len(self.outcomes)))

    def summary(self) -> str:
        outcomes = self.outcomes.values()
        intended = Counter(name for outcome in outcomes for name in outcome.intended)
        return (
            f"{len(outcomes)} scenarios, {sum(outcome.steps for outcome in outcomes)} steps: "
            f"{sum(bool(outcome.differences) for outcome in outcomes)} differ, "
            f"{sum(bool(outcome.unrepeated) for outcome in outcomes)} agreed only in a "
            f"later attempt. Scenarios with intended differences: {dict(intended)}"
        )


async def compare(
    runner: Runner, scenarios: Mapping[str, Sequence[Step]], *, shrunk: int = SHRUNK, attempts: int = ATTEMPTS
) -> Report:
    """Run the scenarios and print differences as they are found. Then shrink the `shrunk` shortest that differ."""
    report = Report()

    async def judge(name: str) -> None:
        outcome = report.outcomes[name] = await runner.judge(scenarios[name], attempts)
        if outcome.differences:
            step = json.dumps(scenarios[name][outcome.steps - 1])[:SHOWN_CHARS]
            print(f"{name} differs after step {outcome.steps - 1}: {step}", _listed(outcome.differences), flush=True)
        elif outcome.unrepeated:
            print(f"{name} agreed in a later attempt:", _listed(outcome.unrepeated), flush=True)
        if len(report.outcomes) % PROGRESS_EVERY == 0:
            print(report.summary(), flush=True)

    await asyncio.gather(*map(judge, scenarios))
    differing = [(name, outcome) for name, outcome in report.outcomes.items() if outcome.differences]
    for number, (name, outcome) in enumerate(sorted(differing, key=lambda each: each[1].steps)):
        kept, steps = list(range(outcome.steps)), scenarios[name]
        if number < shrunk:
            kept, outcome = await runner.shrink(steps, outcome)
        listed = "".join(f"\n  {index}: {json.dumps(steps[index])}" for index in kept)
        replay = f"{COMMAND} {name} --steps {','.join(map(str, kept))}"
        report.failures.append(f"{name} differs after:{listed}{_listed(outcome.differences)}\n  Replay: {replay}")
    return report


def _listed(differences: list[str]) -> str:
    distinct = list(dict.fromkeys(differences))
    more = [f"and {len(distinct) - SHOWN_DIFFERENCES} more"] if len(distinct) > SHOWN_DIFFERENCES else []
    return "".join(f"\n    {line[:SHOWN_CHARS]}" for line in distinct[:SHOWN_DIFFERENCES] + more)
