"""Compares what dry runs cannot show: stored objects, watch events, field selectors, CRD upgrades and webhook calls."""

import base64
import itertools
import json
import random
from collections.abc import Iterator
from pathlib import Path

import pytest

from kubus.actors.apiserver.resources.registry import REGISTRY
from tests.judges.differential.api.campaign import NAMESPACE, Campaign, started
from tests.judges.differential.api.cases import APPLY, DRY_RUN, PATCHES, PROTOBUF, TABLE, Case, Json
from tests.judges.differential.api.sequences import Sequences
from tests.processes.envtest.contract import ADMISSION, CRDS, named, pod, webhook_server
from tests.support.polling import eventually

pytestmark = pytest.mark.long

CORE = f"/api/v1/namespaces/{NAMESPACE}"
NO_FINALIZERS = {"metadata": {"finalizers": None}}
AT_ONCE = {"gracePeriodSeconds": 0, "propagationPolicy": "Background"}
# Selectable fields whose name is not their path in the object.
FIELD_ALIASES = {"spec.host": "spec.nodeName", "name": "metadata.name", "status.successful": "status.succeeded"}
FIELD_ALIASES |= {"source": "source.component"}


@pytest.fixture(scope="module")
def campaign() -> Iterator[Campaign]:
    with started() as running:
        running._create_fixtures()
        yield running


@pytest.fixture
def both(campaign: Campaign) -> Sequences:
    return Sequences(campaign)


def test_the_life_of_each_kind_has_the_same_responses_and_events(both: Sequences):
    for url, obj, status in both.seeds():
        kind, name = obj["kind"], obj["metadata"]["name"]
        own = f"{url}/{name}"
        both.watch(f"{kind} watch all", url, name)
        both.watch(f"{kind} watch by label", url, name, labelSelector="step=in")
        assert both.send(f"{kind} create first", "POST", url, obj).is_success
        both.send(f"{kind} create again", "POST", url, obj)
        if status:
            both.send(f"{kind} merge status", "PATCH", f"{own}/status", {"status": status})
        for step in ("in", "in", "out", "in"):
            metadata = {"labels": {"step": step}, "finalizers": ["example.com/a"]}
            both.send(f"{kind} merge label {step}", "PATCH", own, {"metadata": metadata})
        both.send(f"{kind} merge stale", "PATCH", own, {"metadata": {"resourceVersion": "1", "labels": None}})
        both.send(f"{kind} delete another UID", "DELETE", own, {"preconditions": {"uid": "other"}})
        for options in ({}, {}, {"propagationPolicy": "Foreground"}, {"propagationPolicy": "Orphan"}, AT_ONCE):
            both.send(f"{kind} delete {options}", "DELETE", own, options)
        both.send(f"{kind} merge late finalizer", "PATCH", own, {"metadata": {"finalizers": ["example.com/b"]}})
        both.send(f"{kind} merge last finalizer", "PATCH", own, {"metadata": {"finalizers": None, "labels": None}})
        if kind == "Namespace":
            both.send(f"{kind} update finalize", "PUT", f"{own}/finalize", named(name))
        both.send(f"{kind} get deleted", "GET", own)
        both.send(f"{kind} update deleted", "PUT", own, obj | {"metadata": obj["metadata"] | {"uid": "gone"}})
        for target, query in ((own, {}), (url, {"fieldSelector": f"metadata.name={name}"})):
            both.send(f"{kind} create anew", "POST", url, obj)
            both.send(f"{kind} merge no finalizers", "PATCH", own, NO_FINALIZERS)
            both.send(f"{kind} delete directly {query}", "DELETE", target, AT_ONCE, **query)
    both.check()


def test_delete_preconditions_count_also_when_empty_or_in_the_url(both: Sequences):
    pods, name = f"{CORE}/pods", "preconditions"
    assert both.send("Pod create first", "POST", pods, pod(name)).is_success
    for field, value in itertools.product(("uid", "resourceVersion"), ("", "1", None)):
        options = {"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": {field: value}, "dryRun": ["All"]}
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "deleteOptions": options} | named(name)
        both.send(f"Pod evict {field}={value}", "POST", f"{pods}/{name}/eviction", eviction)
        for url, query in ((f"{pods}/{name}", {}), (pods, {"fieldSelector": f"metadata.name={name}"})):
            label = f"Pod delete {url} {field}={value}"
            both.send(label, "DELETE", url, options, **query)
            if value is not None:
                both.send(f"{label} in Protobuf", "DELETE", url, options, headers={"Content-Type": PROTOBUF}, **query)
                both.send(f"{label} in the URL", "DELETE", url, **query, **DRY_RUN, **{field: value})
    assert both.send("Pod delete last", "DELETE", f"{pods}/{name}").is_success
    both.check()


@pytest.mark.parametrize("is_evicted", [False, True])
def test_pods_are_bound_and_removed_with_the_same_events(both: Sequences, is_evicted: bool):
    for phase in ("", "Pending", "Running", "Succeeded"):
        name = f"pod-{phase}-{is_evicted}".lower()
        own = f"{CORE}/pods/{name}"
        for selector in ("", "spec.nodeName=", "spec.nodeName=n1,status.phase!=Succeeded"):
            both.watch(f"Pod watch {name} {selector}", f"{CORE}/pods", name, fieldSelector=selector)
        assert both.send(f"Pod create {name}", "POST", f"{CORE}/pods", pod(name)).is_success
        if phase:
            both.send(f"Pod bind {name}", "POST", f"{own}/binding", named(name) | {"target": {"name": "n1"}})
            both.send(f"Pod merge {name}", "PATCH", f"{own}/status", {"status": {"phase": phase}})
        for seconds in (20, 25, 10, 0):
            options = {"gracePeriodSeconds": seconds}
            eviction = named(name) | {"apiVersion": "policy/v1", "kind": "Eviction", "deleteOptions": options}
            request = ("POST", f"{own}/eviction", eviction) if is_evicted else ("DELETE", own, options)
            both.send(f"Pod delete {name} in {seconds} s", *request)
    both.check()


def scalar_fields(obj: Json, prefix: str = "") -> Iterator[tuple[str, str]]:
    for key, value in obj.items():
        if isinstance(value, dict) and prefix.count(".") < 2:
            yield from scalar_fields(value, f"{prefix}{key}.")
        elif isinstance(value, str | int):
            yield prefix + key, value if isinstance(value, str) else json.dumps(value)


def test_each_kind_has_the_same_field_selectors(both: Sequences):
    """Try each scalar field of the object, and each field that is selectable for any kind."""
    known = {"metadata.namespace", *FIELD_ALIASES, *(name for kind in REGISTRY for name in kind.selectable_fields)}
    for url, obj, status in both.seeds():
        kind, name = obj["kind"], obj["metadata"]["name"]
        both.send(f"{kind} create selected", "POST", url, obj)
        if status:
            both.send(f"{kind} merge status", "PATCH", f"{url}/{name}/status", {"status": status})
        stored = [dict(scalar_fields(server.get(f"{url}/{name}"))) for server in both.servers]
        for field in sorted(known | stored[1].keys()):
            for template in ("{}=", "{}={}", "{}!={}", "{}=0", "{}=false"):
                for server, values in zip(both.servers, stored, strict=True):
                    selector = template.format(field, values.get(FIELD_ALIASES.get(field, field), "x"))
                    server.send(Case("list", "GET", url, query={"fieldSelector": selector}), None)
                lists = [server.receive().json() for server in both.servers]
                results = [
                    body.get("code") or name in [item["metadata"]["name"] for item in body["items"]] for body in lists
                ]
                both.compare_values(f"{kind} list {selector}", results)
                if "code" in lists[1]:
                    break
        both.send(f"{kind} merge no finalizers", "PATCH", f"{url}/{name}", NO_FINALIZERS)
        both.send(f"{kind} delete selected", "DELETE", f"{url}/{name}", AT_ONCE)
    both.check()


def version(name: str, fields: Json, *, storage: bool = True, **settings: Json) -> Json:
    properties = {"spec": {"type": "object", "properties": fields}, "status": {"type": "object", "properties": FIELDS}}
    schema = {"openAPIV3Schema": {"type": "object", "properties": properties}}
    return {"name": name, "served": True, "storage": storage, "schema": schema, **settings}


TEXTS = {"type": "array", "items": {"type": "string"}}
FIELDS = {"size": {"type": "integer"}, "color": {"type": "string"}, "tags": TEXTS}
OLD = version("v1", FIELDS, storage=False)
WIDER = version("v2", FIELDS | {"mode": {"type": "string", "default": "auto"}}, storage=False)
UPGRADES = {
    "default": [version("v1", FIELDS | {"mode": {"type": "string", "default": "auto"}})],
    "removed": [version("v1", {"size": FIELDS["size"], "tags": TEXTS})],
    "stricter": [version("v1", FIELDS | {"size": {"type": "integer", "maximum": 1}})],
    "rule": [version("v1", FIELDS | {"size": {"type": "integer", "x-kubernetes-validations": [{"rule": "self < 2"}]}})],
    "set": [version("v1", FIELDS | {"tags": TEXTS | {"x-kubernetes-list-type": "set"}})],
    "status": [version("v1", FIELDS, subresources={"status": {}})],
    "selectable": [version("v1", FIELDS, selectableFields=[{"jsonPath": ".spec.color"}])],
    "storage": [OLD, version("v2", FIELDS)],
    "renamed": [OLD, version("v2", {"size": FIELDS["size"], "shade": {"type": "string", "default": "dark"}})],
    "unstored": [version("v1", FIELDS), WIDER],
    "unserved": [OLD | {"served": False}, version("v2", FIELDS)],
    "converted": [OLD, version("v2", FIELDS)],
}


def await_generation(both: Sequences, url: str, marker: str) -> None:
    """Wait until both servers serve the CRD that has the printer column `marker`."""
    case = Case("table", "GET", url, headers=TABLE)
    eventually(lambda: all(marker.encode() in response.body for response in both.campaign._request(case)), marker)


def marked(versions: list[Json], marker: str) -> list[Json]:
    columns = [{"name": marker, "type": "string", "jsonPath": ".spec.color"}]
    return [entry | {"additionalPrinterColumns": columns} for entry in versions]


def test_stored_objects_behave_alike_after_an_upgrade_of_their_crd(both: Sequences, tmp_path: Path):
    def convert(path: str, request: Json) -> Json:
        objects = [obj | {"apiVersion": request["desiredAPIVersion"]} for obj in request["objects"]]
        return {"result": {"status": "Success"}, "convertedObjects": objects}

    with webhook_server(tmp_path, convert) as client_config:
        hook = {"clientConfig": client_config | {"url": client_config["url"] + "convert"}}
        conversion = {"strategy": "Webhook", "webhook": hook | {"conversionReviewVersions": ["v1"]}}
        for name, versions in UPGRADES.items():
            upgrade(both, f"{name}.example.com", versions, conversion if name == "converted" else {})
        both.check()


def upgrade(both: Sequences, group: str, versions: list[Json], conversion: Json) -> None:
    crd, label, newest = f"{CRDS}/gears.{group}", f"Gear {group}", f"{group}/{versions[-1]['name']}"
    spec = {"group": group, "scope": "Cluster", "names": {"plural": "gears", "kind": "Gear"}}
    spec["versions"] = marked([version("v1", FIELDS)], "BeforeUpgrade")
    both.send(f"{label} create CRD", "POST", CRDS, named(f"gears.{group}") | {"spec": spec})
    await_generation(both, f"/apis/{group}/v1/gears", "BeforeUpgrade")
    head = {"apiVersion": newest, "kind": "Gear"}
    writes = {
        "unchanged": ({}, None, "other"),
        "label": ({"metadata": {"labels": {"a": "b"}}}, None, "other"),
        "grown": ({"spec": {"size": 6}, "status": {"size": 2}}, None, "other"),
        "owner": (head | named("owner") | {"spec": {"size": 5}}, APPLY, "first"),
        "new-field": (head | named("new-field") | {"spec": {"mode": "manual"}}, APPLY, "other"),
        "own-field": (head | named("own-field") | {"spec": {"mode": "manual"}}, APPLY, "first"),
        "rival": (head | named("rival") | {"spec": {"size": 1, "tags": ["b"]}}, APPLY, "other"),
    }
    for name in writes:
        gear = head | named(name) | {"apiVersion": f"{group}/v1", "status": {"size": 1}}
        gear["spec"] = {"size": 5, "color": "red", "tags": ["a"]}
        url = f"/apis/{group}/v1/gears/{name}"
        assert both.send(f"{label} store", "PATCH", url, gear, APPLY, fieldManager="first").is_success
    change = {"spec": {"versions": marked(versions, "AfterUpgrade"), "conversion": conversion}}
    assert both.send(f"{label} upgrade", "PATCH", crd, change).is_success
    url = f"/apis/{newest}/gears"
    await_generation(both, url, "AfterUpgrade")
    both.send(f"{label} list", "GET", url, fieldSelector="spec.color=red")
    both.send(f"{label} list by namespace", "GET", url, fieldSelector="metadata.namespace=other")
    both.send(f"{label} get", "GET", f"{url}/grown")
    for query in (DRY_RUN, {}):
        both.send(f"{label} create", "POST", url, head | named("new") | {"spec": {"size": 1}}, **query)
    for name, (patch, headers, manager) in writes.items():
        both.watch(f"{label} watch {name}", url, name)
        both.send(f"{label} patch {name}", "PATCH", f"{url}/{name}", patch, headers, fieldManager=manager)
        both.send(f"{label} get {name} in v1", "GET", f"/apis/{group}/v1/gears/{name}")
    both.send(f"{label} drop v1", "PATCH", crd, {"spec": {"versions": [version("v2", FIELDS)]}}, dryRun="All")


def test_field_managers_are_tracked_across_versions(both: Sequences, tmp_path: Path):
    def convert(path: str, request: Json) -> Json:
        target = request["desiredAPIVersion"]
        names = {"color": "shade"} if target.endswith("v2") else {"shade": "color"}
        for obj in request["objects"]:
            obj["apiVersion"] = target
            if obj.get("spec"):
                obj["spec"] = {names.get(name, name): value for name, value in obj["spec"].items()}
        return {"result": {"status": "Success"}, "convertedObjects": request["objects"]}

    def write(name: str, api_version: str, manager: str, spec: Json, operation: str) -> None:
        gear = named(name) | {"apiVersion": f"{group}/{api_version}", "kind": "Gear", "spec": spec}
        if operation == "merge":  # the comparison identifies an entry without its version
            manager += api_version
        query = {"fieldManager": manager} | ({"force": "true"} if operation == "force" else {})
        url, headers = f"/apis/{group}/{api_version}/gears/{name}", None if operation == "merge" else APPLY
        both.send(f"Gear {name} {operation} {api_version} {manager} {spec}", "PATCH", url, gear, headers, **query)

    group, rng = "moved.example.com", random.Random(0)
    newest = version("v2", {"size": FIELDS["size"], "shade": FIELDS["color"], "tags": TEXTS})
    with webhook_server(tmp_path, convert) as client_config:
        hook = {"clientConfig": client_config, "conversionReviewVersions": ["v1"]}
        spec = {"group": group, "scope": "Cluster", "names": {"plural": "gears", "kind": "Gear"}}
        spec |= {"versions": marked([OLD, newest], "Both"), "conversion": {"strategy": "Webhook", "webhook": hook}}
        both.send("Gear create CRD", "POST", CRDS, named(f"gears.{group}") | {"spec": spec})
        await_generation(both, f"/apis/{group}/v1/gears", "Both")
        for step in range(300):
            api_version, color = rng.choice([("v1", "color"), ("v2", "shade")])
            fields = dict(rng.sample([("size", rng.randint(1, 2)), (color, rng.choice("xy")), ("tags", ["a"])], 2))
            write(f"gear-{step // 6}", api_version, rng.choice("ab"), fields, rng.choice(["apply", "force", "merge"]))
        write("outdated", "v1", "a", {"color": "x"}, "apply")
        both.send("Gear drop v1", "PATCH", f"{CRDS}/gears.{group}", {"spec": {"versions": marked([newest], "Newest")}})
        await_generation(both, f"/apis/{group}/v2/gears", "Newest")
        for operation in ("force", "merge", "apply"):
            write("outdated", "v2", "a", {"shade": "y"}, operation)
        both.check()


def json_patch(path: str, value: Json, operation: str = "add") -> Json:
    patch = json.dumps([{"op": operation, "path": path, "value": value}]).encode()
    return {"patchType": "JSONPatch", "patch": base64.b64encode(patch).decode()}


RESPONSES = [
    {"allowed": False},
    *({"allowed": False, "status": status} for status in ({"code": 200}, {"code": 409, "reason": "Conflict"})),
    {"allowed": False, "warnings": ["careful"], "status": {"code": 422, "details": {"causes": [{"field": "spec"}]}}},
    {"warnings": ["one", "one", ""]},
    {"uid": "other"},
    {"patchType": "JSONPatch"},
    json_patch("/spec/hostname", "a") | {"patchType": None},
    json_patch("/spec/containers/-", {"name": "sidecar", "image": "sidecar"}),
    json_patch("/spec/missing/field", 1),
    json_patch("/spec/hostname", "a", "replace"),
    *(json_patch("/spec/hostname", value) for value in (None, 1, "Not Valid")),
    *(json_patch(path, "other") for path in ("/spec/unknown", "/metadata/name", "/metadata/namespace", "/kind")),
    json_patch("/metadata/managedFields", []),
    json_patch("/status", {"phase": "Running"}),
]


def reviewed_requests() -> Iterator[Case]:
    core, deployments = "/api/v1/namespaces/hooked", "/apis/apps/v1/namespaces/hooked/deployments"
    template = pod("") | {"metadata": {"labels": {"a": "b"}}}
    deployment = named("web") | {"apiVersion": "apps/v1", "kind": "Deployment"}
    deployment["spec"] = {"selector": {"matchLabels": {"a": "b"}}, "template": template}
    for method, url, body, headers in (
        ("POST", f"{core}/pods", pod("web", automountServiceAccountToken=False), {}),
        ("POST", f"{core}/pods/web/binding", named("web") | {"target": {"name": "n1"}}, {}),
        ("PATCH", f"{core}/pods/web/status", {"status": {"phase": "Running"}}, PATCHES["merge"]),
        ("POST", f"{core}/pods/web/eviction", named("web") | {"apiVersion": "policy/v1", "kind": "Eviction"}, {}),
        ("DELETE", f"{core}/pods/web", AT_ONCE, {}),
        ("POST", f"{core}/secrets", named("web", finalizers=["example.com/a"]) | {"stringData": {"a": "b"}}, {}),
        ("PUT", f"{core}/secrets/web", named("web", finalizers=["example.com/a"]), {}),
        ("DELETE", f"{core}/secrets/web", None, {}),
        ("DELETE", f"{core}/secrets/web", None, {}),
        ("PATCH", f"{core}/secrets/web", NO_FINALIZERS, PATCHES["merge"]),
        ("DELETE", f"{core}/secrets/missing", None, {}),
        ("POST", f"{core}/services", named("web") | {"spec": {"ports": [{"port": 80}]}}, {}),
        ("DELETE", f"{core}/services/web", None, {}),
        ("PATCH", f"{deployments}/web", deployment, APPLY),
        ("PATCH", f"{deployments}/web", deployment, APPLY),
        ("PATCH", f"{deployments}/web", {"spec": {"paused": True}, "status": {"replicas": 1}}, PATCHES["merge"]),
        ("PATCH", f"{deployments}/web/scale", {"spec": {"replicas": 2}}, PATCHES["merge"]),
        ("POST", f"{core}/configmaps", {"metadata": {"generateName": "web-"}, "data": {"not valid": ""}}, {}),
        ("DELETE", deployments, None, {}),
    ):
        yield Case(method, method, url, [body, body], {"fieldManager": "test"}, headers)


def install_webhooks(both: Sequences, client_config: Json) -> None:
    both.send("Namespace create hooked", "POST", "/api/v1/namespaces", named("hooked", labels={"hooked": "yes"}))
    both.send("ServiceAccount create default", "POST", "/api/v1/namespaces/hooked/serviceaccounts", named("default"))
    rule = {"apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*/*"], "operations": ["*"], "scope": "Namespaced"}
    hook = {"name": "all.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "rules": [rule]}
    hook["namespaceSelector"] = {"matchLabels": {"hooked": "yes"}}
    for phase in ("mutating", "validating"):
        hooks = [hook | {"clientConfig": client_config | {"url": client_config["url"] + phase}}]
        both.send(phase, "POST", f"{ADMISSION}/{phase}webhookconfigurations", named("all") | {"webhooks": hooks})


def test_webhooks_receive_the_same_reviews_and_have_the_same_effects(both: Sequences, tmp_path: Path):
    reviews: dict[str, Json] = {}  # the last one of each phase and operation, because a server may retry
    responses: dict[str, Json] = {}

    def respond(path: str, request: Json) -> Json:
        reviews[f"{path} {request['operation']}"] = request
        return {"allowed": True} | responses.get(path, {})

    def reviews_of(case: Case) -> Iterator[Json]:
        for server in both.servers:
            reviews.clear()
            server.send(case, case.bodies[0])
            yield {"code": server.receive().status, **reviews}

    with webhook_server(tmp_path, respond) as client_config:
        install_webhooks(both, client_config)
        probe = Case("create", "POST", "/api/v1/namespaces/hooked/pods", [pod("probe")], DRY_RUN)
        eventually(lambda: all(len(seen) == 3 for seen in reviews_of(probe)), "both webhooks")
        for case in reviewed_requests():
            both.compare_values(f"AdmissionReview {case.method} {case.url}", list(reviews_of(case)))
        for path in ("/mutating", "/validating"):
            for index, response in enumerate(RESPONSES):
                responses = {path: response}
                both.send(f"Pod create {path} response {index}", "POST", probe.url, pod(f"{path[1:]}-{index}"))
    both.check()
