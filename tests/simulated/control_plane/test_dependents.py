"""Objects that controllers delete together with their namespace, owner or ServiceAccount."""

import base64

from tests.judges.conformance.control_plane.workloads import reference
from tests.judges.conformance.definitions import definition, established
from tests.judges.conformance.pods import Space, config_map, space_of
from tests.support.in_process_api import InProcessApi


def test_namespace_deletion_deletes_custom_objects(whole: Space):
    with established(whole, definition()) as custom:
        with space_of(whole.api, "brief") as space:
            space.create(custom.resource(), custom.object("inside"))
        assert whole.list(custom.resource()) == []


def test_owner_deletion_deletes_custom_objects(space: Space, whole: Space):
    with established(whole, definition()) as custom:
        owned = custom.object("owned")
        owned["metadata"]["ownerReferences"] = [reference(space.create("configmaps", config_map("owner")))]
        space.create(custom.resource(), owned)
        space.delete("configmaps", "owner")
        space.settle()
        assert space.list(custom.resource()) == []


def test_token_secret_is_populated_and_deleted_with_its_account(space: Space):
    space.create("serviceaccounts", {"kind": "ServiceAccount", "metadata": {"name": "old"}})
    metadata = {"name": "old-token", "annotations": {"kubernetes.io/service-account.name": "old"}}
    space.create("secrets", {"kind": "Secret", "metadata": metadata, "type": "kubernetes.io/service-account-token"})
    space.settle()
    token = base64.b64decode(space.get("secrets", "old-token")["data"]["token"]).decode()
    client = InProcessApi(space.api.cluster, token=token)
    assert client.send_request("GET", "/api").code == 200
    space.delete("serviceaccounts", "old")
    space.settle()
    assert not space.has("secrets", "old-token")
    assert client.send_request("GET", "/api").code == 401
