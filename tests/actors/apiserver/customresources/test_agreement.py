"""Verdicts on CRD schemas, custom objects and CEL expressions. The expected values are those of kube-apiserver."""

from typing import Any

import pytest
import yaml

from kubus.actors.apiserver.customresources.definition import CustomResourceDefinitionStrategy, crd_resource
from kubus.actors.apiserver.customresources.schema.formats import has_format
from kubus.actors.apiserver.customresources.schema.shape import CustomResourceSchema
from kubus.actors.apiserver.customresources.strategy import CustomResourceStrategy
from kubus.actors.apiserver.customresources.version_checks import validate_schema
from kubus.actors.apiserver.resources.kinds.admission.admission_rules import BOOL, validate_expression
from kubus.actors.apiserver.resources.schema.shapes import DecodeReport
from kubus.actors.apiserver.resources.validation.validation import validate_object
from kubus.api.errors import ApiError
from kubus.api.meta import deep_copy
from kubus.cel.declared import Declared
from kubus.cel.environment import dynamic_environment
from tests.actors.apiserver.customresources.definitions import definition, schema, version

RULES = "x-kubernetes-validations"


def strategy_for(spec: str) -> CustomResourceStrategy:
    return CustomResourceStrategy(CustomResourceSchema(schema(yaml.safe_load(spec))), has_status=False)


@pytest.mark.parametrize(
    ("name", "valid", "invalid"),
    [
        ("date-time", ["2020-02-03t04:05:06z"], ["2020-02-03 04:05:06Z", "2020-02-03T04:05:06"]),
        ("duration", ["1h30m", "P1D", "1d 2h"], ["1y", ""]),
        ("email", ["Ada <a@b.c>", "a@b"], ["a", "a..b@c.d"]),
        ("hostname", ["a", "a.bc", "é.com"], ["a.b", "a.bc.", "1.2.3.4"]),
        ("uri", ["*", "/a", "http://a/b c"], ["a/b", "http://a/%zz", "http://a:x/"]),
        ("ipv4", ["01.2.3.4", "::ffff:1.2.3.4"], ["::1", "256.1.1.1"]),
        ("cidr", ["01.2.3.4/8", "::/0"], ["1.2.3.4/33", "1.2.3.4/255.0.0.0"]),
        ("byte", ["YQ=="], ["", "YQ"]),
        ("ssn", ["123-45-6789"], ["123456789"]),
        ("rgbcolor", ["rgb(0, 10,255)"], ["rgb(256,0,0)", "rgb(01,0,0)"]),
    ],
)
def test_formats(name: str, valid: list[str], invalid: list[str]):
    assert [text for text in valid + invalid if has_format(text, name)] == valid


@pytest.mark.parametrize(
    ("spec", "is_valid"),
    [
        ("{type: object, anyOf: [{properties: {b: {minLength: 1}}}]}", True),
        ("{type: string, anyOf: [{additionalProperties: false}]}", True),
        ("{type: string, additionalItems: false}", False),
        ("{type: object, additionalProperties: {type: string, default: 1}}", True),
        ("{type: object, required: [a], default: {}, properties: {a: {type: integer, default: 1}}}", False),
        ("{type: integer, default: 1, RULES: [{rule: self != oldSelf}]}", False),
        ("{type: object, properties: {namespace: {type: string}}, RULES: [{rule: has(self.namespace)}]}", True),
        ("{type: array, items: {x-kubernetes-preserve-unknown-fields: true}, RULES: [{rule: 'true'}]}", False),
        ("{type: integer, RULES: [{rule: 'math.abs(self) > 1'}]}", False),
    ],
)
def test_schemas(spec: str, is_valid: bool):
    causes = validate_schema(schema(yaml.safe_load(spec.replace("RULES", RULES))), "")
    assert (not causes) is is_valid, causes


@pytest.mark.parametrize(
    ("spec", "value", "is_valid"),
    [
        ("{type: integer, multipleOf: 0}", 1, False),
        ("{type: string, enum: [a], nullable: true}", None, False),
        ("{type: string, not: {}}", "a", False),
        ("{type: object, additionalProperties: false}", {"a": 1}, False),
        ("{x-kubernetes-int-or-string: true, type: string}", 1, True),
        (f"{{type: string, format: duration, {RULES}: [{{rule: self > duration('1h')}}]}}", "1d", True),
        (
            "{type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}",
            {"apiVersion": "v1", "kind": "A", "metadata": {"generation": -1}},
            False,
        ),
    ],
)
def test_values_and_their_ratcheting(spec: str, value: Any, is_valid: bool):
    strategy, obj = strategy_for(spec), {"metadata": {}, "spec": value}
    assert (not strategy.validate(obj)) is is_valid
    assert strategy.validate_update(obj | {"status": {"replicas": 1}}, obj) == []


def test_rule_on_an_unchanged_value_warns_if_false_and_rejects_if_it_cannot_be_evaluated():
    strategy = strategy_for(f"{{type: string, {RULES}: [{{rule: int(self) > 0}}]}}")
    for value, errors, warnings in (("1", 0, 0), ("0", 0, 1), ("a", 1, 0)) * 2:
        obj = {"metadata": {}, "spec": value}
        assert (len(strategy.validate_update(obj, obj)), len(strategy.update_warnings(obj, obj))) == (errors, warnings)


def test_value_with_fields_that_have_no_schema_is_not_ratcheted():
    obj = {"metadata": {}, "spec": {"a": 1}}
    strategy = strategy_for("{x-kubernetes-preserve-unknown-fields: true, enum: [a]}")
    assert [cause.reason for cause in strategy.validate_update(obj, obj)] == ["FieldValueNotSupported"]


@pytest.mark.parametrize(
    ("keywords", "value", "error"),
    [
        ("type: integer", 2.0, "expected int, got float64"),
        ("type: string, format: date-time", "2020-02-03t04:05:06z", "Invalid date-time formatted string"),
    ],
)
def test_rule_cannot_read_every_valid_value(keywords: str, value: Any, error: str):
    (cause,) = strategy_for(f"{{{keywords}, {RULES}: [{{rule: self == self}}]}}").validate({"spec": value})
    assert error in cause.message


def test_untyped_objects_are_pruned_unless_they_are_stored():
    shape, report = CustomResourceSchema(schema({"type": "object", "additionalProperties": True})), DecodeReport()
    stored = {"metadata": {"uid": "a"}, "spec": {"a": [{"b": 1}, 2]}}
    new = deep_copy(stored) | {"metadata": {}}
    assert not shape.fits(new)
    assert shape.check_and_normalize(new, "", "", report)["spec"] == {"a": [{}, 2]}
    assert shape.check_and_normalize(deep_copy(stored), "", "", report) == stored
    assert report.unknown == ["spec.a[0].b"]
    warnings = CustomResourceStrategy(shape, has_status=False).update_warnings(stored, stored)
    assert [each.partition(":")[0] for each in warnings] == ["spec.a[0]"]
    strategy, update = CustomResourceStrategy(shape, has_status=False), deep_copy(stored)
    assert strategy.prune_update(update, stored) == [] and update == stored
    assert strategy.prune_update(update, new) == ['unknown field "spec.a[0].b"'] and update["spec"] == new["spec"]


def test_stored_definition_with_a_rule_that_is_now_invalid_stays_usable():
    spec = {"type": "integer", RULES: [{"rule": "cel.bind(x, math.abs(self), x in [1, 2.0])"}]}
    stored, strategy = definition(versions=[version(spec=spec)]), CustomResourceDefinitionStrategy()
    strategy.default(stored)
    stored["status"] = strategy.initial_status(stored)
    with pytest.raises(ApiError, match="undeclared reference to 'cel'"):
        validate_object(crd_resource(), stored)
    changed = deep_copy(stored)
    changed["spec"]["names"]["shortNames"] = ["ct"]
    validate_object(crd_resource(), changed, stored)
    served = CustomResourceStrategy(CustomResourceSchema(schema(spec)), has_status=False)
    assert [bool(served.validate({"spec": value})) for value in (-1, 3)] == [False, True]


def test_status_update_checks_accepted_names_but_not_stored_versions():
    obj = definition() | {"status": {"acceptedNames": {"plural": "é"}, "storedVersions": ["other"]}}
    causes = CustomResourceDefinitionStrategy().validate_status_update(obj, obj)
    assert [cause.field for cause in causes] == ["status.acceptedNames.plural"]


def test_stored_versions_default_to_the_storage_version():
    obj = definition() | {"status": {}}
    CustomResourceDefinitionStrategy().prepare_for_status_update(obj, definition())
    assert obj["status"]["storedVersions"] == ["v1"]


def test_conversion_needs_a_strategy():
    obj, strategy = definition(conversion={}), CustomResourceDefinitionStrategy()
    strategy.default(obj)
    assert [cause.field for cause in strategy.validate(obj)] == ["spec.conversion.strategy"]


@pytest.mark.parametrize(
    ("expression", "error"),
    [
        ("object.spec.paused", "must evaluate to bool but got dyn"),
        ("size([1, 'a']) == 2", "<input>:1:10: expected type 'int' but found 'string'"),
        ("size([object.metadata.name, null]) > 0", "expected type 'dyn' but found 'null'"),
        ("size({'a': 1, 'b': 'x'}) == 2", "expected type 'int' but found 'string'"),
        ("int('0x10') == 16", "type conversion error"),
        ("'%d'.format(['a']) == ''", "decimal clause can only be used on integers"),
        ("'%s %s'.format(['a']) == ''", "index 1 out of range"),
        ("'abc'.matches('(?=a)')", "<input>:1:15: invalid matches argument"),
        ("quantity('-1').sign() == -1", "no matching overload for 'sign'"),
        ("base64.encode(b'a') == ''", "undeclared reference to 'base64'"),
        ("jsonpatch.escapeKey('a/b') == ''", "undeclared reference to 'jsonpatch'"),
        ("'%s %d'.format(['cel.bind(', 1]) == ''", ""),
        ("has(namespaceObject.status.conditions)", ""),
        ("variables.flag", ""),
        ("size([variables.flag, 1]) > 0", "expected type 'bool' but found 'int'"),
        ("size([[object.a], ['b']]) > 0", "expected type 'list(dyn)' but found 'list(string)'"),
        ("size([optional.none(), false]) > 0", "but found 'bool'"),
        ("size([optional.none(), optional.of(1)]) > 0", ""),
        ("[1, 2].sum()", "must evaluate to bool but got int"),
        ("[[1]].isSorted()", "no matching overload for 'isSorted'"),
    ],
)
def test_policy_expressions(expression: str, error: str):
    causes = validate_expression(expression, "", BOOL, ("namespaceObject", "variables"), {"flag": Declared("bool")})
    assert [error in cause.message for cause in causes] == ([True] if error else []), causes


@pytest.mark.parametrize(
    "expression",
    [
        "sign(quantity('-1')) == -1",
        "optional.unwrap([optional.of(1), optional.none()]) == [1]",
        "[optional.of(1)].unwrapOpt() == [1]",
        "{'a': 1, 'a': 2}.size() == 1 && {1.5: 'a'}.size() == 1",
        "semver('1.2.3+x') == semver('1.2.3+y')",
        "'uuid'.findAll('.*') == ['uuid']",
        "!isCIDR('1.2.3.4/08')",
        "url('https://a.b/%2f#g').getEscapedPath() == '/%2f' && url('a:b').getEscapedPath() == ''",
    ],
)
def test_expression_is_true(expression: str):
    assert dynamic_environment().compile(expression).evaluate({}) is True


def test_junctors_at_the_root_may_only_name_defined_properties():
    causes = validate_schema(schema(anyOf=[{"properties": {"other": {}}}]), "")
    assert [cause.field for cause in causes] == [".properties[other]"]


@pytest.mark.parametrize(
    ("spec", "paths", "text"),
    [
        ({"$schema": "a"}, [""], "OpenAPIV3Schema 'schema' is not supported"),
        ({"default": {}, RULES: [{"rule": "self.b == 1"}]}, [".default"], "rule compile error: compilation failed"),
        ({"default": {}, RULES: [{"rule": "false", "reason": ""}]}, [".default", f".{RULES}[0].reason"], "failed rule"),
        ({"default": {}, RULES: [{}]}, [f".{RULES}[0].rule"], "rule is not specified"),
        ({"default": {"a": 2.0}, "enum": [{}]}, [".default"], 'Unsupported value: {"a":2}'),
    ],
)
def test_schema_errors_have_the_upstream_paths(spec: dict[str, Any], paths: list[str], text: str):
    causes = validate_schema(schema({"type": "object", "properties": {"a": {"type": "number"}}} | spec), "")
    assert sorted({cause.field.removeprefix(".properties[spec]") for cause in causes}) == paths
    assert text in causes[0].message


def test_zero_deletion_timestamp_of_an_embedded_object_is_dropped():
    shape = CustomResourceSchema(schema({"type": "object", "x-kubernetes-embedded-resource": True}))
    obj = {"spec": {"metadata": {"deletionTimestamp": "0001-01-01T00:00:00Z"}}}
    assert shape.check_and_normalize(obj, "", "", DecodeReport()) == {"spec": {"metadata": {}}}
