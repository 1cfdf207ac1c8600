"""A short comparison of the API server with kube-apiserver, with a fixed seed."""

from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from tests.judges.differential.api import campaign, schemas
from tests.judges.differential.api.cases import Case
from tests.judges.differential.api.comparison import RESULT, VERDICT, Response, compare, content

SEED, COUNT = 1, 1000
# A few generated cases differ, and long_schemas.py limits their rate. This seed generates none of those cases.
SCHEMA_SEED, SCHEMA_COUNT, EXPRESSION_COUNT = 6, 30, 60


@pytest.fixture(scope="module")
def run() -> Iterator[campaign.Campaign]:
    with campaign.started() as started:
        yield started


@pytest.mark.processes
@pytest.mark.timeout(600)
def test_verdicts_and_results_agree(run):
    run.run(SEED, COUNT)
    assert run.total() > COUNT
    assert run.total(VERDICT + RESULT) == 0, campaign.describe(run.records)
    run.check_errors()


@pytest.mark.processes
@pytest.mark.timeout(600)
def test_schemas_values_and_expressions_agree(run):
    generated = schemas.SchemaCampaign(run.servers)
    generated.run_schemas(SCHEMA_SEED, SCHEMA_COUNT)
    generated.run_expressions(SCHEMA_SEED, EXPRESSION_COUNT)
    assert set(generated.counts) == {"Schema", "Value", "Expression", "Evaluation", "Policy"}
    assert generated.total(VERDICT + RESULT) == 0, schemas.describe(generated)


@pytest.mark.parametrize(
    ("ours", "theirs", "expected"),
    [
        ((200, b'{"a": 1}'), (200, b'{"a": 1}'), ""),
        ((200, b'{"metadata": {"resourceVersion": "1"}}'), (200, b'{"metadata": {"resourceVersion": "2"}}'), ""),
        ((500, b"{}"), (422, b"{}"), "c"),
        ((200, b"{}"), (422, b"{}"), "a"),
        ((422, b"{}"), (200, b"{}"), "b"),
        ((200, b'{"a": 1}'), (200, b'{"a": 2}'), "d"),
        ((200, b'{"a": 1, "b": []}'), (200, b'{"a": 1, "b": null}'), "z"),
        ((400, b'{"message": "x"}'), (422, b'{"message": "y"}'), "ef"),
    ],
)
def test_differences_are_classified(ours, theirs, expected):
    responses = [Response(*ours), Response(*theirs)]
    contents = [content(response, Case("create", "POST", "/"), "") for response in responses]
    assert "".join(difference.letter for difference in compare(responses, contents, "")) == expected


def test_a_definition_is_not_compared_while_it_is_being_installed():
    unread = [{"status": {"conditions": [{"type": "Established", "status": status}]}} for status in ("False", "True")]
    campaign.Campaign([SimpleNamespace(get=lambda url: unread.pop(0))])._await_condition("/crd", "Established")
    assert unread == []
