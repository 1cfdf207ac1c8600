"""Limits the faults of an exploration that prove nothing, because they did not strike or their effect did not recur."""

from typing import Any

from tests.support.report import excuse

# A fault aims at a write of the reference run, which another run can merge with the next one.
MAX_UNTRIGGERED_SHARE = 0.2
MAX_UNCONFIRMED_SHARE = 0.05


def check_undecided(outcomes: list[dict[str, Any]]) -> None:
    def faults(*verdicts: str) -> list[str]:
        return [outcome["fault"] for outcome in outcomes if outcome["verdict"] in verdicts]

    assert faults("passed"), "no fault passed"
    excuse("untriggered faults", faults("not triggered"), limit=1 + int(MAX_UNTRIGGERED_SHARE * len(outcomes)))
    excuse("unconfirmed faults", faults("not reproduced", "slow"), limit=1 + int(MAX_UNCONFIRMED_SHARE * len(outcomes)))
