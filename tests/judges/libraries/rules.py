"""Compares CEL validation rules: whether they compile, their estimated cost, their outcome and their actual cost."""

import random
import re
from collections.abc import Callable
from functools import partial

from kubus.actors.apiserver.customresources.schema import rule_checks
from kubus.actors.apiserver.customresources.schema.declare import cel_type_for_schema
from kubus.actors.apiserver.customresources.schema.rules import RuleEvaluation, SchemaRules
from kubus.actors.apiserver.customresources.schema.structural_schema import UNSET, StructuralSchema
from kubus.cel.cost.limits import RUNTIME_COST_BUDGET
from tests.judges.differential.api.cases import Case, Json
from tests.judges.differential.api.comparison import Response
from tests.judges.differential.api.schemas import RESULT_TYPES, RULES, generate_expression
from tests.judges.libraries.campaign import MATERIAL, LibraryCampaign, as_response

HOLE = re.compile(r"<(\w+)>")
MAX_EXPANSIONS = 2  # of the additional alternatives, which have holes themselves
MAX_SHOWN_ESTIMATE = 100 * rule_checks.RULE_COST_LIMIT + 1  # all higher ones get the same error
REPETITIONS = 40  # Go begins to iterate a map of two entries at the second in one run of eight


def generate_rule(rng: random.Random) -> Json:
    """Return a rule that is either a condition, or fails with the value of an expression as its message."""
    kind = rng.choice(["bool"] * 6 + [*RESULT_TYPES])
    text = f"<{kind}>"
    for extra in [MATERIAL["expressions"]] * MAX_EXPANSIONS + [{}]:
        depth = 2 if HOLE.fullmatch(text) else rng.randrange(2)
        text = HOLE.sub(partial(_fill, rng, extra, depth), text)
    if kind == "bool":
        return {"rule": text, "message": "false"}
    return {"rule": f"size([{text}]) == 0", "message": "no value", "messageExpression": f"'[%s]'.format([{text}])"}


def _fill(rng: random.Random, extra: Json, depth: int, hole: re.Match[str]) -> str:
    return rng.choice(MATERIAL["small"]) if hole[1] == "small" else generate_expression(rng, hole[1], extra, depth)


def measure_in_kubus(source: Json, value: Json) -> Response:
    """Respond as `/costs` of the libraries does."""
    schema = StructuralSchema(source)
    checked = rule_checks._compile_rule(source[RULES][0], cel_type_for_schema(schema))
    if checked.errors:
        return as_response(422, {"message": "".join(checked.errors.values())})
    run = RuleEvaluation()
    SchemaRules(schema).evaluate_rules(value, "spec", UNSET, run)
    failures = [re.sub(r'^Invalid value: ("object": )?', "", cause.message) for cause in run.causes]
    cost = RUNTIME_COST_BUDGET - run._budget.left
    return as_response(200, {"estimate": checked.costs["rule"], "cost": cost, "failures": failures})


def _compilation(response: Response) -> Response:
    if not response.is_success:
        return response
    return as_response(200, {"estimate": min(response.json()["estimate"], MAX_SHOWN_ESTIMATE)})


def _evaluation(response: Response) -> Response:
    """Return a success with the value and the cost, unless the rule is false or the evaluation has failed."""
    measured = response.json()
    if not measured["failures"]:
        return as_response(200, {"cost": measured["cost"]})
    (message,) = measured["failures"]
    if message.startswith("["):
        return as_response(200, {"cost": measured["cost"], "value": message})
    return as_response(422, {"message": f"{message} (cost {measured['cost']})" if message == "false" else message})


def run_rules(campaign: LibraryCampaign, seed: int, count: int) -> None:
    """Compile `count` rules, and evaluate those that compile."""
    rng = random.Random(f"{seed} rules")
    for _ in range(count):
        rule, value = generate_rule(rng), rng.choice(MATERIAL["selves"])
        sample = {"schema": MATERIAL["self"] | {RULES: [rule]}, "value": value}
        ask_libraries = partial(campaign.libraries.ask, Case("measure", "POST", "/costs"), sample)
        ours, theirs = measure_in_kubus(sample["schema"], value), ask_libraries()
        campaign.compare_responses("Rule", [_compilation(ours), _compilation(theirs)], rule["rule"])
        if not (ours.is_success and theirs.is_success):
            continue
        change = f"{rule['rule']} on self {MATERIAL['selves'].index(value)}"
        if differs_only_by_chance(ours, theirs, ask_libraries):
            campaign.undecided.append(change)
        else:
            campaign.compare_responses("Evaluation", [_evaluation(ours), _evaluation(theirs)], change)


def differs_only_by_chance(ours: Response, theirs: Response, ask_again: Callable[[], Response]) -> bool:
    """Return whether the libraries contradict their first answer with that of Kubus, as the order of a map can cause.

    Such a case counts neither as an agreement nor as a difference.
    """
    outcome = _evaluation(ours)
    return outcome != _evaluation(theirs) and any(outcome == _evaluation(ask_again()) for _ in range(REPETITIONS))
