"""Plans only save work: with and without them, every traversal of a Pod spec has the same result."""

import random
from typing import Any

import orjson
import pytest

from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.kinds.pods.pod_defaults import set_pod_spec_defaults
from kubus.actors.apiserver.resources.schema import plans
from kubus.actors.apiserver.resources.schema.shapes import (
    DecodeReport,
    ListSchema,
    MapSchema,
    ObjectSchema,
    TypeMismatchError,
)
from kubus.actors.apiserver.resources.validation import walk
from kubus.api import features
from kubus.api.meta import Object, deep_copy
from tests.tools.bench.operations import pod_spec

SCALARS: dict[str, list[Any]] = {
    "string": ["a", "b", "c", "MountOption", "RuntimeDefault", 'say "ü"'],
    "bool": [True, True, False],
    "quantity": ["1", "100m", "0.5"],
    "time": ["2020-01-01T00:00:00Z", "0001-01-01T00:00:00Z"],
    "intstr": [80, "http"],
}
FAULTS: list[Any] = [None, "", 0, False, [], {}, -1, 2**31, 2**63, 1.0, True, "1", [None], [{}], {"unknown": 1}]
FAULT_RATE = 0.06
FEATURE_SETS = [
    *map(features.FeatureSet, features.VERSIONS),
    *(features.FeatureSet(features.DEFAULT_VERSION, (("SELinuxMount", is_on),)) for is_on in (True, False)),
]


def random_value(shape: Any, chance: random.Random) -> Any:
    if chance.random() < FAULT_RATE:
        return deep_copy(chance.choice(FAULTS))
    if isinstance(shape, ListSchema):
        return [random_value(shape.item, chance) for _ in range(chance.choice((1, 1, 2)))]
    if isinstance(shape, MapSchema):
        return {chance.choice(("cpu", "a b")): random_value(shape.value, chance)}
    if not isinstance(shape, ObjectSchema):
        return chance.choice(SCALARS.get(shape.leaf.name, [1, 80]))
    fields = shape.resolve_fields().fields
    names = [name for name in shape.serialized if chance.random() > FAULT_RATE] + chance.choices(list(fields), k=2)
    return {name: random_value(fields[name].shape, chance) for name in names}


def traverse(shape: ObjectSchema, spec: Object) -> list[Any]:
    """Return the results of all traversals. Values are compared as JSON, so that the order of their fields counts."""
    results: list[Any] = [shape.fits(spec)]
    try:
        decoded = shape.check_and_normalize(deep_copy(spec), "", "", DecodeReport())
        results.append(walk.type_rule("PodSpec")(decoded, "spec"))
        with_empty = shape.check_and_normalize(deep_copy(spec), "", "", DecodeReport(keeps_empty=True))
        for nulls in (False, True, False):
            shape.fill_zero_values(with_empty, nulls)
            results.append(orjson.dumps(with_empty))
    except TypeMismatchError as error:
        results.append(str(error))
    return results


@pytest.fixture
def answers(monkeypatch: pytest.MonkeyPatch) -> set[tuple[plans.Plan, bool]]:
    """Compile each plan on its first use, and record its distinct answers."""
    accepts, recorded = plans.Plan.accepts, set()

    def record_answer(plan: plans.Plan, value: Any) -> bool:
        is_accepted = accepts(plan, value)
        recorded.add((plan, is_accepted))
        return is_accepted

    monkeypatch.setattr(plans, "USES_BEFORE_COMPILING", 0)
    monkeypatch.setattr(plans.Plan, "accepts", record_answer)
    return recorded


@pytest.mark.parametrize("count", [150, pytest.param(4000, marks=pytest.mark.long)])
@pytest.mark.parametrize("seed", range(len(FEATURE_SETS)))
def test_results_are_the_same_without_plans(seed, count, answers, monkeypatch):
    with features.using(FEATURE_SETS[seed]):
        shape, chance = schema.current().schema_for_definition(plans.POD_SPEC_DEFINITION), random.Random(seed)
        specs = [random_value(shape, chance) for _ in range(count)]
        planned = [traverse(shape, spec) for spec in specs]
        assert len(answers) == 6, "each of the three plans must have accepted some specs and rejected others"
        monkeypatch.setattr(plans.Plan, "accepts", lambda plan, value: False)
        for spec, results in zip(specs, planned, strict=True):
            assert traverse(shape, spec) == results, spec


def test_all_plans_accept_a_typical_spec(answers):
    spec = pod_spec("app:1")
    set_pod_spec_defaults(spec)
    traverse(schema.current().schema_for_definition(plans.POD_SPEC_DEFINITION), spec)
    assert [is_accepted for _, is_accepted in answers] == [True] * 3
