"""Changes in the responses of the API server."""

from tests.actors.apiserver.customresources.definitions import (
    DEFINITIONS,
    TABS,
    cron_tab,
    definition,
    established,
    version,
)
from tests.upstream_changes.probes import changes_in

PODS = "/api/v1/namespaces/default/pods"
APPLY = "application/apply-patch+yaml"


@changes_in("1.36", before=[True, False], after=[False, True])
async def test_status_apply_owns_labels_of_a_crd_but_not_of_a_custom_resource(api):
    crd = await established(api, definition(versions=[version(subresources={"status": {}})]))
    owns_labels = []
    for path, obj in ((TABS, await api.must("POST", TABS, cron_tab())), (DEFINITIONS, crd)):
        metadata = {"name": obj["metadata"]["name"], "labels": {"a": "b"}}
        body = {"apiVersion": obj["apiVersion"], "kind": obj["kind"], "metadata": metadata}
        applied = await api.must("PATCH", f"{path}/{metadata['name']}/status?fieldManager=a", body, content_type=APPLY)
        own = [entry["fieldsV1"] for entry in applied["metadata"]["managedFields"] if entry["manager"] == "a"]
        owns_labels.append(any("f:metadata" in fields for fields in own))
    return owns_labels
