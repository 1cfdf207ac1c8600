"""The comparison of a run's objects with those of fault-free runs, and the choice of faults."""

import base64
import random
import uuid

import pytest

from kubus.actors.apiserver.fault_injection.messages import RecordedRequest
from kubus.explore.faults import FAULT_TYPES, StepTrace, parse_fault, plan_faults, reaction_to_change
from kubus.explore.scenario import ExplorationError
from kubus.explore.states import Expectations, Normalizer, learn_names


def random_text(length: int = 12) -> str:
    """Each test seeds `random`. The text begins with a letter, because numbers are not compared with their copies."""
    return random.choice("abcdef") + random.randbytes(length).hex()[: length - 1]


def secret(name: str, value: str = "", **metadata) -> dict:
    data = {"password": base64.b64encode((value or random_text()).encode()).decode()}
    return {"kind": "Secret", "metadata": {"name": name, "uid": str(uuid.uuid4()), **metadata}, "data": data}


def config_map(name: str, **data) -> dict:
    return {"kind": "ConfigMap", "metadata": {"name": name, "uid": str(uuid.uuid4())}, "data": data}


def snapshot(*objects: dict) -> dict:
    return {(f"{each['kind'].lower()}s", each["metadata"]["name"]): each for each in objects}


def differences(make_run, run: list[dict]) -> list[str]:
    runs = [make_run(), make_run()]
    expectations = Expectations(runs, learn_names(runs, [(), ()]))
    return [str(each) for each in expectations.compare(len(run) - 1, run[-1], (0, run[0]) if len(run) > 1 else None)]


def test_resource_quantities_are_compared_by_value():
    def run(cpu, memory, version="1.10"):
        spec = {"resources": {"limits": {"cpu": cpu}, "requests": {"memory": memory}}, "version": version}
        return [snapshot({"kind": "Database", "metadata": {"name": "db"}, "spec": spec})]

    assert differences(lambda: run(2, "1Gi"), run("2000m", "1024Mi")) == []
    assert differences(lambda: run(2, "1Gi"), run("2001m", "much", "1.1")) == [
        'databases db: spec.resources.limits.cpu: is "2001m", expected "2"',
        'databases db: spec.resources.requests.memory: is "much", expected "1Gi"',
        'databases db: spec.version: is "1.1", expected "1.10"',
    ]


def generated() -> dict:
    return secret(f"password-{random_text(5)}", generateName="password-")


def random_name() -> dict:
    return secret(f"password-{random_text()}")


@pytest.mark.parametrize("make", [generated, random_name])
def test_generated_names_are_ignored_but_counted(make):
    def run(extra: int = 0):
        one = make()
        reference = config_map("db", secret=one["metadata"]["name"], uid=one["metadata"]["uid"])
        return [snapshot(one, reference, *(make() for _ in range(extra)))]

    assert differences(run, run()) == []
    assert differences(run, run(extra=1)) == ["secrets password-*: 2 objects, expected 1"]


def test_times_addresses_and_list_order_are_ignored():
    def run(time="2026-01-01T00:00:00Z", address="10.96.0.1", items=("a", "b"), size="1"):
        return [snapshot(config_map("db", time=time, address=address, items=list(items), size=size))]

    assert differences(run, run("2026-01-01T00:00:09Z", "10.96.0.7", ("b", "a"))) == []
    assert differences(run, run(size="2")) == ['configmaps db: data.size: is "2", expected "1"']


def test_a_random_field_must_still_exist():
    (found,) = differences(lambda: [snapshot(config_map("db", token=random_text()))], [snapshot(config_map("db"))])
    assert found.startswith("configmaps db: data.token: is not set")


def test_a_recreated_object_and_a_new_password_are_differences():
    def run():
        return [snapshot(secret("db"))] * 2

    first = secret("db")
    rotated = first | {"data": secret("db")["data"]}
    assert "deleted and created again" in differences(run, [snapshot(first), snapshot(secret("db"))])[0]
    assert "data.password: has changed" in differences(run, [snapshot(first), snapshot(rotated)])[0]


def test_an_object_that_an_operator_has_never_created_before_is_not_replaced():
    claim = config_map("retained")
    expectations = Expectations([[snapshot(claim), snapshot(claim)]], Normalizer())
    assert expectations.compare(1, snapshot(claim), (0, snapshot())) == []


def test_a_missed_replacement_and_a_missed_rotation_are_differences():
    first = secret("db")

    def replacement():
        return [snapshot(secret("db")), snapshot(secret("db"))]

    def rotation():
        return [snapshot(first), snapshot(first | {"data": secret("db")["data"]})]

    unchanged = [snapshot(first)] * 2
    assert differences(replacement, replacement()) == differences(rotation, rotation()) == []
    assert differences(replacement, unchanged) == ["secrets db: survives, but is replaced without the fault"]
    assert "data.password: keeps its value" in differences(rotation, unchanged)[0]


def test_a_random_value_must_equal_its_copy():
    def run(copy: str = ""):
        value = random_text()
        return [snapshot(secret("db", value), config_map("app", password=copy or value))]

    assert differences(run, run()) == []
    assert differences(run, run(random_text())) == [
        "secrets db: data.password: should equal data.password of configmaps app"
    ]


def test_faults_do_not_depend_on_the_order_of_writes():
    create = RecordedRequest(0, "create", "", "secrets", "", "default", "a-x1y2z", 201, True, generate_name="a-")
    update = RecordedRequest(0, "update", "apps", "deployments", "status", "default", "b", 200, True, conditional=True)
    lease = RecordedRequest(0, "update", "coordination.k8s.io", "leases", "", "default", "b", 200, True)
    runs = [[StepTrace(), StepTrace(requests)] for requests in ([create, lease, update], [update, create, lease])]
    faults = plan_faults(runs, Normalizer(), ["kill", "409"])
    assert [str(each) for each in faults] == [
        "kill:1:create:secrets:default/a-*:1",
        "kill:1:update:deployments.apps/status:default/b:1",
        "409:1:update:deployments.apps/status:default/b:1",
    ]
    assert all(parse_fault(str(each), 1) == each for each in plan_faults(runs, Normalizer(), FAULT_TYPES))


@pytest.mark.parametrize("name", ["kill", "kill:1", "kill:1:create:secrets:a:0", "down:2", "down:1:pods", "slow:1"])
def test_an_invalid_fault_name_is_refused(name):
    with pytest.raises(ExplorationError):
        parse_fault(name, 1)


def test_the_number_of_a_daemon_sets_rollouts_is_no_difference():
    def state(generation):
        annotations, labels = (
            {"deprecated.daemonset.template.generation": generation},
            {"pod-template-generation": generation},
        )
        return {
            ("daemonsets.apps", "a/agent"): {"metadata": {"name": "agent", "annotations": annotations}},
            ("pods", "a/agent-1"): {"metadata": {"name": "agent-1", "labels": labels}},
        }

    assert Expectations([[state("3")]] * 2, Normalizer()).compare(0, state("5")) == []


def test_only_an_unused_claim_may_be_missing_after_a_skipped_step():
    def claim(name: str) -> dict:
        return {"kind": "PersistentVolumeClaim", "metadata": {"name": name, "namespace": "a"}}

    spec = {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "used"}}]}
    pod = {"kind": "Pod", "metadata": {"name": "db", "namespace": "a"}, "spec": spec}
    expectations = Expectations([[snapshot(pod, claim("used"), claim("retained"))]] * 2, Normalizer())
    found = expectations.without_retained_claims(0, expectations.compare(0, snapshot(pod)))
    assert [str(each) for each in found] == ["persistentvolumeclaims a/used: is missing"]


def test_faults_cover_only_the_first_writes_of_a_heartbeat():
    runs = [[StepTrace([RecordedRequest(0, "patch", "", "configmaps", "", "a", "beat", 200, True)] * 9)]] * 2
    assert len(plan_faults(runs, Normalizer(), ["kill"])) == 9
    assert len(plan_faults(runs, Normalizer(), ["kill"], {("configmaps", "a/beat")})) == 3


def test_a_name_gets_the_most_specific_pattern():
    normalizer = Normalizer(["db-*-*", "db-config-*"])
    assert [normalizer.name(each) for each in ("db-config-x1", "db-x1-y2")] == ["db-config-*", "db-*-*"]


def test_long_values_are_shown_where_they_differ():
    def run(phase="Running"):
        return [snapshot(config_map("db", state=f"{'x' * 300}{phase}"))]

    shown = f"...{'x' * 50}"
    expected = f'configmaps db: data.state: is "{shown}Pending", expected "{shown}Running"'
    assert differences(run, run("Pending")) == [expected]


def test_the_cached_fields_of_an_object_follow_the_objects_that_it_mentions():
    password, normalizer = generated(), Normalizer()
    name, uid = password["metadata"]["name"], password["metadata"]["uid"]
    by_name, by_uid = config_map("by-name", text=f"see {name}."), config_map("by-uid", text=f"pvc-{uid}")

    def texts(*others: dict) -> list[str]:
        state = normalizer.state(snapshot(by_name, by_uid, *others))
        return [state["configmaps", key][0]["data.text"] for key in ("by-name", "by-uid")]

    assert texts() == [f"see {name}.", "pvc-<UID>"]
    assert texts(password) == ["see password-*.", "pvc-<UID of secrets password-*>"]
    assert texts(secret(name, generateName="password-")) == ["see password-*.", "pvc-<UID>"]
    assert texts() == [f"see {name}.", "pvc-<UID>"]


@pytest.mark.parametrize(("subresource", "distinct"), [("", 2), ("status", 1)])
def test_a_second_write_to_an_object_is_another_reaction_to_a_change(subresource, distinct):
    write = RecordedRequest(0.0, "update", "", "services", subresource, "default", "db", changed=True)
    runs = [[StepTrace(), StepTrace(), StepTrace([write] * count)] for count in (1, 2, 3)]
    assert len({reaction_to_change(run, Normalizer()) for run in runs}) == distinct
