"""The API server's memory of changed and deleted Secrets."""

import orjson

from kubus.actors.apiserver.authentication.identities import authenticated_identity
from kubus.actors.apiserver.monitoring import former_secrets
from kubus.api.pod_reports import FORMER_SECRETS_PATH
from tests.actors.apiserver.api_harness import with_api
from tests.actors.apiserver.monitoring.audit_events import audited

SECRETS, ROLES = "/api/v1/namespaces/default/secrets", "/apis/rbac.authorization.k8s.io/v1"
MERGE_PATCH = "application/merge-patch+json"


async def create_and_delete(api, name: str, size: int = 8, **fields: str) -> None:
    await api.must("POST", SECRETS, {"metadata": {"name": name}, "stringData": {"k": "x" * size}, **fields})
    await api.must("PATCH", f"{SECRETS}/{name}", {"metadata": {"labels": {"a": "b"}}}, content_type=MERGE_PATCH)
    await api.must("DELETE", f"{SECRETS}/{name}")


async def remembered(api, query: str = "") -> tuple[list[str], float]:
    found = orjson.loads((await api.raw("GET", FORMER_SECRETS_PATH + query)).body)
    return [each["metadata"]["name"] for each in found["secrets"]], found["complete_since_s"]


@with_api()
async def test_the_oldest_versions_are_forgotten(api):
    await create_and_delete(api, "small")
    await create_and_delete(api, "release", type="helm.sh/release.v1")
    names, since_s = await remembered(api)
    assert names == ["small"] and (await remembered(api, "?namespace=def"))[0] == []
    api.clock.advance(10)
    for name in "abcdefgh":
        await create_and_delete(api, name, former_secrets.MAX_BYTES // 8)
    names, later_s = await remembered(api, "?namespace=default")
    assert names == list("defgh") and later_s > since_s


@with_api()
async def test_neither_a_role_nor_the_audit_log_reveals_them(api):
    await create_and_delete(api, "login")
    role = {"kind": "ClusterRole", "name": "cluster-admin"}
    binding = {"metadata": {"name": "jane"}, "roleRef": role, "subjects": [{"kind": "User", "name": "jane"}]}
    await api.must("POST", f"{ROLES}/clusterrolebindings", binding)
    await api.server.barrier.wait_until_fresh()
    assert (await api.raw("GET", FORMER_SECRETS_PATH, identity=authenticated_identity("jane"))).status == 404
    events = audited(api, {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [{"level": "RequestResponse"}]})
    assert (await remembered(api))[0] == ["login"]
    assert events and "login" not in str(events)
