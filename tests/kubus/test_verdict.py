"""The model of a verdict, which all testing features share."""

import msgspec
import pytest

from kubus.verdict import MAX_OUTPUT_LENGTH, Evidence, Outcome, Verdict, decide, last_lines, overall_outcome

PASSED, FAILED, INCONCLUSIVE = Outcome
WORK, FAULTS = ("made 2 writes",), ("kill sites@w1",)
SUFFICIENT = Evidence("sites", WORK, FAULTS)
IDLE, UNDISTURBED = Evidence("sites", (), FAULTS), Evidence("sites", WORK, ())


@pytest.mark.parametrize(
    ("evidence", "observations", "status", "text"),
    [
        (SUFFICIENT, {"output": "a"}, 0, "passed: sites made 2 writes; 1 fault struck meanwhile (kill sites@w1)"),
        (
            Evidence("sites", WORK, tuple("abcd")),
            {},
            0,
            "passed: sites made 2 writes; 4 faults struck meanwhile (a; b; c; ...)",
        ),
        (
            Evidence("sites", (*WORK, "answered 1 call"), tuple("abc"), "tried 3 of 9"),
            {},
            0,
            "passed: sites made 2 writes, answered 1 call; 3 faults struck meanwhile (a; b; c); tried 3 of 9",
        ),
        (Evidence("sites", WORK, None), {}, 0, "passed: sites made 2 writes; no faults were requested"),
        (Evidence("sites", (), None), {}, 7, "inconclusive: sites did no work"),
        (IDLE, {"output": "a\n\ab\n"}, 7, "inconclusive: sites did no work\n  Last output of sites:\n    a\n    b"),
        (UNDISTURBED, {}, 7, "inconclusive: no fault struck while sites was working"),
        (SUFFICIENT, {"doubts": ["denied"]}, 7, "inconclusive: denied"),
        (IDLE, {"doubts": iter(["denied", "late"])}, 7, "inconclusive: denied; late"),
        (SUFFICIENT, {"failures": iter(["lost"]), "output": "a"}, 1, "failed: lost\n  Last output of sites:\n    a"),
        (IDLE, {"failures": ["lost", "late"], "doubts": ["denied"]}, 1, "failed: lost; late"),
    ],
)
def test_observations_decide_the_text_and_the_exit_status(evidence, observations, status, text):
    verdict = decide(evidence, **observations)
    assert (verdict.exit_status, str(verdict), bool(verdict)) == (status, text, status == 0)
    assert msgspec.json.decode(msgspec.json.encode(verdict), type=Verdict) == verdict


@pytest.mark.parametrize(
    "fields",
    [(PASSED, IDLE), (PASSED, UNDISTURBED), (PASSED, SUFFICIENT, ("lost",)), (FAILED, IDLE), (INCONCLUSIVE, IDLE)],
)
def test_a_verdict_cannot_be_constructed_without_its_grounds(fields):
    with pytest.raises(ValueError, match="has not passed|needs a reason"):
        Verdict(*fields)


def test_only_the_end_of_the_output_is_kept():
    assert decide(IDLE, output="\n".join(map(str, range(100)))).output.split() == [*map(str, range(80, 100))]
    assert last_lines("a" + "b" * MAX_OUTPUT_LENGTH) == "b" * MAX_OUTPUT_LENGTH
    assert last_lines("a\nb\nc\n \n", 2) == "b\nc"
    assert last_lines("\n\ta\n") == "        a", "the first line keeps its indentation"


def test_evidence_says_what_is_missing():
    assert str(Evidence("sites", (), ())) == "sites did no work; 0 faults struck meanwhile"


@pytest.mark.parametrize(
    ("outcomes", "expected"),
    [
        ([], INCONCLUSIVE),
        ([PASSED, PASSED], PASSED),
        ([PASSED, INCONCLUSIVE], INCONCLUSIVE),
        ([INCONCLUSIVE, FAILED, PASSED], FAILED),
    ],
)
def test_several_tests_pass_only_if_each_has_passed(outcomes, expected):
    assert overall_outcome(outcomes) == expected
