"""Former differences from the Go libraries. The expected values are from their responses or their source."""

import itertools

import pytest
import yaml

from kubus.actors.apiserver.admission.pod_security.levels import LABEL_PREFIX, namespace_policy
from kubus.actors.apiserver.admission.pod_security.restricted import find_violations
from kubus.api import features
from tests.actors.apiserver.api_harness import Api, pod
from tests.actors.apiserver.customresources.definitions import definition, established, version
from tests.judges.libraries.campaign import MATERIAL, as_response
from tests.judges.libraries.rules import RULES, differs_only_by_chance, measure_in_kubus
from tests.simulated.upstream_changes.probes import changes_in, holds_in

APPLY = "application/apply-patch+yaml"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
OBJECT = "/apis/stable.example.com/v1/namespaces/default/crontabs/a"
HEAD = {"apiVersion": "stable.example.com/v1", "kind": "CronTab", "metadata": {"name": "a"}}
PART = yaml.safe_load("""
type: object
properties:
  replicas: {type: integer}
  name: {type: string, minLength: 2}
  count: {type: integer, minimum: 1.5}
  ratio: {type: number, multipleOf: 0.5}
  sets: {type: object, additionalProperties: {type: array, x-kubernetes-list-type: set, items: {type: string}}}
  ports:
    type: array
    x-kubernetes-list-type: map
    x-kubernetes-list-map-keys: [port]
    items: {type: object, properties: {port: {type: integer, default: 1}}}
  lists: {type: array, minItems: 1, items: {type: array, x-kubernetes-list-type: set, items: {type: string}}}
""")


async def install(api: Api) -> None:
    scale = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": PART, "status": PART}}}
    await established(
        api, definition(versions=[version() | {"schema": schema, "subresources": {"status": {}, "scale": scale}}])
    )


async def apply(api: Api, **parts: object) -> tuple[int, dict]:
    return await api.call("PATCH", f"{OBJECT}?fieldManager=a", HEAD | parts, content_type=APPLY)


@holds_in("1.37", [400, 400, 201])
async def test_a_custom_object_must_name_its_type(api: Api):
    await install(api)
    bodies = [{key: value for key, value in HEAD.items() if key != left_out} for left_out in ("kind", "apiVersion", "")]
    return [(await api.post(OBJECT.removesuffix("/a"), body))[0] for body in bodies]


@holds_in("1.37", [2, 3])
async def test_the_generation_tells_true_from_one(api: Api):
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    await established(api, definition(versions=[version() | {"schema": schema}]))
    await apply(api, spec={"a": [True]})
    changed = [await api.patch(OBJECT, {"spec": {"a": [value]}}) for value in (1, True)]
    return [obj["metadata"]["generation"] for _, obj in changed]


@holds_in("1.37", [422, 201])
async def test_an_apply_keeps_null_unless_the_endpoint_discards_the_field(api: Api):
    await install(api)
    return [(await apply(api, **{part: {"name": None}}))[0] for part in ("spec", "status")]


@holds_in("1.37", [400, 400, 400, 201])
async def test_an_apply_checks_the_fields_that_the_endpoint_discards(api: Api):
    await install(api)
    statuses = [{"replicas": "a"}, {"lists": [["a", "a"]]}, {"sets": {"a": [None]}}, {"lists": [["a"], ["a"]]}]
    return [(await apply(api, status=status))[0] for status in statuses]


@holds_in("1.37", {"f:spec": {"f:sets": {"f:a": {}}}})
async def test_an_apply_owns_an_empty_list_in_a_map(api: Api):
    await install(api)
    (entry,) = (await apply(api, spec={"sets": {"a": []}}))[1]["metadata"]["managedFields"]
    return entry["fieldsV1"]


@holds_in("1.37", (['k:{"port":null}'], [{"port": 1}], 422))
async def test_an_applied_null_is_another_key_than_its_default(api: Api):
    await install(api)
    _, created = await apply(api, spec={"ports": [{"port": None}]})
    (entry,) = created["metadata"]["managedFields"]
    code, _ = await apply(api, spec={"ports": [{"port": None}]})  # adds a second item, which gets the same default
    return [*entry["fieldsV1"]["f:spec"]["f:ports"]], created["spec"]["ports"], code


@holds_in("1.37", (400, 200, 2, ["a"]))
async def test_a_patch_of_the_scale_can_set_a_missing_count_that_nobody_then_owns(api: Api):
    await install(api)
    await apply(api, spec={"name": "ab"})
    codes = [(await api.patch(f"{OBJECT}/scale", {"spec": spec}))[0] for spec in ({}, {"replicas": 2})]
    stored = await api.must("GET", OBJECT)
    return *codes, stored["spec"]["replicas"], [entry["manager"] for entry in stored["metadata"]["managedFields"]]


@holds_in("1.37", [("scale", False)])
async def test_the_entry_of_a_scaling_has_no_time(api: Api):
    await install(api)
    await apply(api, spec={"replicas": 1})
    await api.patch(f"{OBJECT}/scale", {"spec": {"replicas": 2}})
    return [
        (each["subresource"], "time" in each) for each in (await api.must("GET", OBJECT))["metadata"]["managedFields"]
    ]


@changes_in("1.38", before={"FieldValueInvalid"}, after={"FieldValueTooFew", "FieldValueTooShort"})
async def test_minimum_sizes_have_their_own_errors(api: Api):
    await install(api)
    _, status = await apply(api, spec={"name": "a", "lists": []})
    return {cause["reason"] for cause in status["details"]["causes"]}


@changes_in("1.36", before=201, after=422)
async def test_a_fractional_constraint_rejects_every_integer(api: Api):
    await install(api)
    return (await apply(api, spec={"count": 2}))[0]


@changes_in("1.36", before=[201, 422, 422], after=[422, 422, 422])
async def test_a_constraint_beyond_the_range_of_its_integer_rejects_zero(api: Api):
    limits = [{"format": "int32", "maximum": 2**31}, {"maximum": 2**63 - 1}, {"multipleOf": 1e30}]
    bodies = [definition(versions=[version(spec={"type": "integer", "default": 0} | each)]) for each in limits]
    return [(await api.post(f"{DEFINITIONS}?dryRun=All", body))[0] for body in bodies]


@holds_in("1.37", [422, 201])
async def test_an_apply_turns_a_whole_float_into_an_integer(api: Api):
    await install(api)
    return [(await apply(api, spec={"ratio": ratio}))[0] for ratio in (1.0, 1.5)]


@holds_in("1.37", [200, 500, 500])
async def test_an_apply_cannot_change_any_part_of_a_scale(api: Api):
    await install(api)
    await apply(api, spec={"replicas": 1})
    head, url = HEAD | {"apiVersion": "autoscaling/v1", "kind": "Scale"}, f"{OBJECT}/scale?fieldManager=b"
    changes = [{"status": {"replicas": 0}}, {"status": {"replicas": 1}}, {"metadata": {"labels": {"a": "b"}}}]
    return [(await api.call("PATCH", url, head | each, content_type=APPLY))[0] for each in changes]


@changes_in("1.36", before=201, after=422)
async def test_the_alternatives_of_an_int_or_string_have_no_documentation(api: Api):
    spec = {
        "x-kubernetes-int-or-string": True,
        "anyOf": [{"type": "integer", "externalDocs": {"url": "a"}}, {"type": "string"}],
    }
    body = definition(versions=[version(spec=spec)])
    return (await api.post(DEFINITIONS, body))[0]


def measure(rule: str, kubernetes_version: str) -> dict:
    with features.using(features.FeatureSet(kubernetes_version)):
        return measure_in_kubus(
            MATERIAL["self"] | {RULES: [{"rule": rule, "message": "failed"}]}, MATERIAL["selves"][0]
        ).json()


@pytest.mark.parametrize(
    ("rule", "key", "expected"),
    [
        ("format.uri().validate('').hasValue()", "cost", {"1.38": 278}),
        ("format.uuid().validate('a').hasValue()", "cost", {"1.38": 20}),
        ("format.datetime().validate('a').hasValue()", "cost", {"1.38": 20}),
        ("format.byte().validate('a').hasValue()", "cost", {"1.38": 23}),
        ("format.byte().validate('').hasValue()", "failures", {"1.38": []}),
        ("self.numbers.includes(2) && 'a'.includes('a') && !'ab'.includes('a')", "failures", {"1.38": []}),
        ("[1, 2].slice(5, 1) == []", "estimate", {"1.38": 2**64 - 1}),
        ("['a', 'b'].distinct() == []", "estimate", {"1.38": 39}),
        ("[?optional.none(), 1].all(x, x > self.count)", "estimate", {"1.38": 19}),
        ("'a'.split('b', -1).all(s, s == '')", "estimate", {"1.38": 2**64 - 1}),
        ("self.long.startsWith('T')", "cost", {"1.36": 7, "1.37": 3}),
        ("matches(self.text, 'a')", "estimate", {"1.36": 3, "1.37": 43}),
        ("matches('', '')", "cost", {"1.36": 1, "1.37": 0}),
        ("[[[]]].flatten(2).sort().size() == 0", "estimate", {"1.36": 59}),
        ("[1] + [].map(x, x * self.count) == [1]", "failures", {"1.38": []}),
        ("[1.0] + [].map(x, x * self.ratio) == [1.0]", "failures", {"1.38": []}),
        ("quantity('9223372036854775807').isInteger()", "failures", {"1.37": ["failed"], "1.38": []}),
        ("quantity('99Ti').isInteger() && !quantity('100Ti').isInteger()", "failures", {"1.35": [], "1.38": []}),
        ("quantity('700m').asApproximateFloat() == 0.7000000000000001", "failures", {"1.35": [], "1.38": []}),
        ("[[1], [[2]].flatten()].flatten().sum() == 3", "failures", {"1.35": [], "1.38": []}),
        ("'b'.indexOf('', 5) == 1 && 'b'.lastIndexOf('', 5) == 1", "failures", {"1.36": ["failed"], "1.37": []}),
        (
            "'b'.lastIndexOf('', -1) == -1",
            "failures",
            {"1.36": [], "1.37": ["index out of range: -1 evaluating rule: failed"]},
        ),
        ("lists.range(-1) == []", "failures", {"1.36": []}),
        ("url(self.link).getEscapedPath().contains('a')", "estimate", {"1.38": 323}),
    ],
)
def test_a_rule_has_the_outcome_and_the_costs_of_its_version(rule, key, expected):
    assert {each: measure(rule, each)[key] for each in expected} == expected


@pytest.mark.parametrize(
    ("costs", "is_uncounted"), [([1, 2], False), ([2, 2, 1], True), ([2, 2], False), ([2, 3], False)]
)
def test_a_case_is_uncounted_only_if_the_libraries_change_their_answer_to_that_of_kubus(costs, is_uncounted):
    ours, *theirs = (as_response(200, {"cost": cost, "failures": []}) for cost in [1, *costs])
    answers = itertools.cycle(theirs)
    assert differs_only_by_chance(ours, next(answers), answers.__next__) is is_uncounted


@pytest.mark.parametrize(
    ("elements", "inferred"),
    [
        ("sortBy(x, -x)", "double"),
        ("map(x, x + x)", "bytes"),
        ("filter(x, 1.0 < x)", "double"),
        ("filter(x, x < x)", "bool"),
        ("filter(x, size(x) > 0)", "bytes"),
        ("filter(x, string(x) == '')", "string"),
    ],
)
def test_the_first_overload_decides_the_type_of_an_empty_list(elements, inferred):
    assert f"applied to '(list({inferred}), list(int))'" in measure(f"[].{elements} == [1]", "1.37")["message"]


@pytest.mark.parametrize(
    ("rule", "error"),
    [
        ("[1].flatten() == []", "found no matching overload for 'flatten' applied to 'list(int).()'"),
        ("[self.?count, self.?text] == []", "expected type 'optional_type(int)' but found 'optional_type(string)'"),
    ],
)
def test_a_rule_with_wrong_types_is_rejected(rule, error):
    assert error in measure(rule, "1.37")["message"]


def test_a_computed_quantity_can_be_only_on_the_left_of_an_equality():
    assert measure("quantity('1').add(1) == quantity('2')", "1.37")["failures"] == []
    assert "no such overload" in measure("quantity('2') == quantity('1').add(1)", "1.37")["failures"][0]


@pytest.mark.parametrize("argument", ["optional.of(1)", "[?optional.of(1)]", "{?'a': self.?count}", "quantity('1')"])
def test_a_value_without_a_string_form_cannot_be_formatted(argument):
    assert "string clause can only be used on" in measure(f"'%s'.format([{argument}]) == ''", "1.37")["message"]


@pytest.mark.parametrize(
    ("policy", "pod_text", "findings"),
    [
        (
            "restricted:v1.7",
            "spec: {securityContext: {runAsNonRoot: true}, volumes: [{name: a, hostPath: {}}]}",
            ['restricted volume types (volume "a" uses restricted volume type "hostPath")'],
        ),
        (
            "restricted:v1.7",
            "spec: {hostUsers: false, securityContext: {runAsNonRoot: false}}",
            ["runAsNonRoot != true (pod must not set securityContext.runAsNonRoot=false)"],
        ),
        ("baseline:v1.18", "spec: {securityContext: {seccompProfile: {type: Unconfined}}}", []),
        (
            "baseline:v1.18",
            "metadata: {annotations: {seccomp.security.alpha.kubernetes.io/pod: unconfined}}",
            ['seccompProfile (forbidden annotation seccomp.security.alpha.kubernetes.io/pod="unconfined")'],
        ),
        ("baseline:latest", "spec: {hostIPC: true, hostPID: true}", ["host namespaces (hostPID=true, hostIPC=true)"]),
        (
            "baseline:latest",
            "metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/c: unconfined}}",
            [
                "forbidden AppArmor profile (annotation must not set AppArmor profile type to "
                '"container.apparmor.security.beta.kubernetes.io/c="unconfined"")'
            ],
        ),
    ],
)
def test_a_level_has_the_checks_of_its_version(policy, pod_text, findings):
    labels = dict(zip((f"{LABEL_PREFIX}enforce", f"{LABEL_PREFIX}enforce-version"), policy.split(":"), strict=True))
    given = yaml.safe_load(pod_text)
    spec = {"containers": [{"name": "c"}]} | given.get("spec", {})
    assert [
        *map(str, find_violations(namespace_policy(labels)[0].enforce, given.get("metadata", {}), spec))
    ] == findings


def test_warnings_take_the_enforced_level_but_keep_their_own_version():
    labels = {"enforce": "baseline", "enforce-version": "v1.20", "warn-version": "v1.30"}
    assert (
        str(namespace_policy({LABEL_PREFIX + key: value for key, value in labels.items()})[0].warn) == "baseline:v1.30"
    )


@holds_in("1.37", [200, 403])
async def test_only_an_update_of_containers_is_checked_again(api: Api):
    url = "/api/v1/namespaces/default/pods"
    await api.must("POST", url, pod("a"))
    await api.patch("/api/v1/namespaces/default", {"metadata": {"labels": {f"{LABEL_PREFIX}enforce": "restricted"}}})
    annotate = {"metadata": {"annotations": {"seccomp.security.alpha.kubernetes.io/pod": "runtime/default"}}}
    new_image = [{"op": "replace", "path": "/spec/containers/0/image", "value": "other"}]
    return [(await api.patch(f"{url}/a", annotate))[0], (await api.patch(f"{url}/a", new_image, "json"))[0]]
