"""The fields that Kubernetes 1.38 adds or turns on."""

from kubus.api.objects.device_taints import rule_selects
from tests.actors.apiserver.api_harness import Api, pod
from tests.simulated.upstream_changes.probes import changes_in, holds_in

PODS = "/api/v1/namespaces/default/pods"
RULES = "/apis/resource.k8s.io/v1/devicetaintrules?dryRun=All"


def taint_rule(**selector: object) -> dict:
    return {"metadata": {"name": "a"}, "spec": {"deviceSelector": selector, "taint": {"key": "a", "effect": "None"}}}


@changes_in("1.38", before=0, after=1)
async def test_an_empty_device_selector_gets_a_warning(api: Api):
    return len((await api.raw("POST", RULES, taint_rule())).warnings)


@holds_in("1.38", [201, 422, 422])
async def test_a_selector_of_all_devices_has_no_other_criteria(api: Api):
    assert rule_selects(await api.must("POST", RULES, taint_rule(all=True)), "driver", "pool", "device")
    selectors = ({"all": True}, {"all": False}, {"all": True, "pool": "a"})
    return [(await api.post(RULES, taint_rule(**selector)))[0] for selector in selectors]


@changes_in("1.38", before=None, after=1000)
async def test_the_owner_of_a_volume_is_stored(api: Api):
    volumes = [{"name": "a", "secret": {"secretName": "a", "defaultUser": 1000}}]
    await api.must("POST", PODS, pod("a", volumes=volumes))
    stored = await api.must("GET", f"{PODS}/a")
    return stored["spec"]["volumes"][0]["secret"].get("defaultUser")


@changes_in("1.38", before=201, after=422)
async def test_a_consumed_counter_needs_a_value(api: Api):
    device = {"name": "a", "consumesCounters": [{"counterSet": "a", "counters": {"memory": {}}}]}
    spec = {"driver": "a.example.com", "allNodes": True, "pool": {"name": "a", "resourceSliceCount": 1}}
    body = {"metadata": {"name": "a"}, "spec": spec | {"devices": [device]}}
    return (await api.post("/apis/resource.k8s.io/v1/resourceslices", body))[0]


@holds_in("1.38", [])
async def test_alpha_fields_of_a_pod_are_dropped(api: Api):
    container = {"name": "c", "image": "i", "hostCgroupNamespace": True, "securityContext": {"cgroupOptions": {}}}
    stored = str((await api.must("POST", PODS, pod("a", podNetwork="Isolated", containers=[container])))["spec"])
    return [name for name in ("podNetwork", "hostCgroupNamespace", "cgroupOptions") if name in stored]
