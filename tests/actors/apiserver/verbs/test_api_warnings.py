"""Tests for warnings, duplicate owner references and create by PUT."""

from kubus.actors.apiserver.request.call import Identity
from tests.actors.apiserver.api_harness import config_map, with_api

CMS = "/api/v1/namespaces/default/configmaps"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
GROUP = "rbac.authorization.k8s.io"
RBAC = f"/apis/{GROUP}/v1"
OLD_LABEL = (
    'spec.template.spec.nodeSelector[beta.kubernetes.io/os]: deprecated since v1.14; use "kubernetes.io/os" instead'
)
OWNER = {"apiVersion": "v1", "kind": "ConfigMap", "name": "a", "uid": "u"}


def deployment(**spec) -> dict:
    pod = {"containers": [{"name": "c", "image": "i"}], "nodeSelector": {"beta.kubernetes.io/os": "linux"}}
    template = {"metadata": {"labels": {"app": "x"}}, "spec": pod}
    return {
        "metadata": {"name": "x"},
        "spec": {"selector": {"matchLabels": {"app": "x"}}, "template": template, **spec},
    }


@with_api()
async def test_warnings_are_returned_for_create_update_and_apply(api):
    answer = await api.raw("POST", f"{DEPLOYMENTS}?dryRun=All", deployment())
    assert (answer.status, answer.warnings) == (201, [OLD_LABEL])
    apply = {"apiVersion": "apps/v1", "kind": "Deployment", **deployment()}
    path = f"{DEPLOYMENTS}/x?fieldManager=m"
    answer = await api.raw("PATCH", path, apply, content_type="application/apply-patch+yaml")
    assert (answer.status, answer.warnings) == (201, [OLD_LABEL])
    merge = "application/merge-patch+json"
    answer = await api.raw("PATCH", f"{DEPLOYMENTS}/x", {"spec": {"paused": True}}, content_type=merge)
    assert (answer.status, answer.warnings) == (200, [OLD_LABEL])
    answer = await api.raw("PATCH", f"{DEPLOYMENTS}/x", {"metadata": {"labels": {"a": "b"}}}, content_type=merge)
    assert (answer.status, answer.warnings) == (200, [])
    answer = await api.raw("POST", DEPLOYMENTS, deployment(replicas=-1))
    assert answer.status == 422 and not answer.warnings


@with_api()
async def test_duplicate_owner_references_produce_a_warning(api):
    answer = await api.raw("POST", CMS, config_map("a", ownerReferences=[OWNER, OWNER]))
    assert "duplicate UID(s) observed: u" in answer.warnings[0]
    made = await api.must("GET", f"{CMS}/a")
    assert made["metadata"]["ownerReferences"] == [OWNER]
    made["metadata"]["ownerReferences"] = [OWNER, OWNER, {**OWNER, "name": "b", "uid": "v"}]
    answer = await api.raw("PUT", f"{CMS}/a", made)
    assert answer.status == 200 and len(answer.warnings) == 1
    owners = (await api.must("GET", f"{CMS}/a"))["metadata"]["ownerReferences"]
    assert [owner["uid"] for owner in owners] == ["u", "v"]


@with_api()
async def test_some_kinds_can_be_created_by_put(api):
    lease = {"metadata": {"name": "l"}, "spec": {"holderIdentity": "me"}}
    status, answer = await api.put(f"{LEASES}/l?dryRun=All", lease)
    assert status == 201 and (await api.get(f"{LEASES}/l"))[0] == 404
    status, answer = await api.put(f"{LEASES}/l", lease)
    assert (status, answer["spec"]["holderIdentity"]) == (201, "me") and answer["metadata"]["uid"]
    assert (await api.put(f"{LEASES}/l", answer))[0] == 200
    assert (await api.put(f"{LEASES}/other", lease))[0] == 400
    assert (await api.put(f"{CMS}/a", config_map("a")))[0] == 404
    for metadata, status in (({"uid": "1"}, 409), ({"resourceVersion": "x"}, 400), ({"resourceVersion": "1"}, 201)):
        assert (await api.put(f"{LEASES}/m", {"metadata": {"name": "m", **metadata}, "spec": {}}))[0] == status


@with_api()
async def test_create_by_put_requires_create_permission(api):
    rule = {"apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": ["update"]}
    await api.must("POST", f"{RBAC}/clusterroles", {"metadata": {"name": "u"}, "rules": [rule]})
    binding = {"roleRef": {"apiGroup": GROUP, "kind": "ClusterRole", "name": "u"}, "metadata": {"name": "u"}}
    subjects = [{"kind": "User", "apiGroup": GROUP, "name": "jane"}]
    await api.must("POST", f"{RBAC}/clusterrolebindings", {**binding, "subjects": subjects})
    await api.server.barrier.wait_until_fresh()
    lease = {"metadata": {"name": "l"}, "spec": {}}
    assert (await api.put(f"{LEASES}/l", lease, identity=Identity("jane", ("system:authenticated",))))[0] == 403


@with_api()
async def test_deleting_jobs_without_a_propagation_policy_produces_a_warning(api):
    jobs = "/apis/batch/v1/namespaces/default/jobs"
    template = {"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]}}
    job = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "j"}, "spec": {"template": template}}
    await api.must("POST", jobs, job)
    for path in (f"{jobs}/j?dryRun=All", f"{jobs}?dryRun=All"):
        (warning,) = (await api.raw("DELETE", path)).warnings
        assert warning.startswith("child pods are preserved by default when jobs are deleted")
        for option in ("propagationPolicy=Orphan", "propagationPolicy=Background", "orphanDependents=true"):
            response = await api.raw("DELETE", f"{path}&{option}")
            assert response.status == 200 and not response.warnings
