"""DeviceTaintRules, and the permissions for the parts of a ResourceClaim's status."""

import re

import pytest

from tests.judges.conformance.access import Refused
from tests.judges.conformance.pods import Space, container, pod
from tests.simulated.control_plane.support import as_user, condition, grant

GROUP, DRIVER = "resource.k8s.io", "gpu.example.com"
CLAIMS, RULES = f"{GROUP}/v1/resourceclaims", f"{GROUP}/v1/devicetaintrules"


def publish_devices(whole: Space, *names: str) -> None:
    whole.create(f"{GROUP}/v1/deviceclasses", {"metadata": {"name": "gpu"}})
    spec = {"driver": DRIVER, "nodeName": "w1", "pool": {"name": "w1", "resourceSliceCount": 1}}
    whole.create(
        f"{GROUP}/v1/resourceslices",
        {"metadata": {"name": "w1"}, "spec": spec | {"devices": [{"name": name} for name in names]}},
    )


def start_pod(space: Space, name: str, **request) -> None:
    requests = [{"name": "gpu", "exactly": {"deviceClassName": "gpu", **request}}]
    space.create(CLAIMS, {"metadata": {"name": name}, "spec": {"devices": {"requests": requests}}})
    space.settle()
    space.start(pod(container(None), name=name, resourceClaims=[{"name": "gpu", "resourceClaimName": name}]))
    space.settle()


def test_rule_previews_then_evicts_and_blocks_its_devices(newest):
    space, whole = newest
    publish_devices(whole, "a", "b")
    start_pod(space, "plain")
    start_pod(space, "patient", tolerations=[{"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 20}])
    for name, selector, effect in (
        ("no-selector", None, "NoExecute"),
        ("other", {"device": "c"}, "NoExecute"),
        ("r", {"driver": DRIVER}, "None"),
    ):
        whole.create(
            RULES,
            {
                "metadata": {"name": name},
                "spec": {"deviceSelector": selector, "taint": {"key": "broken", "effect": effect}},
            },
        )

    def progress_after(seconds: float) -> tuple[list[str], str, str]:
        space.api.cluster.advance(seconds)
        reported = condition(whole.get(RULES, "r"), "EvictionInProgress")
        return [running["metadata"]["name"] for running in space.list("pods")], reported["status"], reported["message"]

    pods, status, message = progress_after(20)
    assert (pods, status) == (["patient", "plain"], "False")
    assert message.startswith("2 published devices selected. 2 allocated devices selected. 2 pods would be evicted")
    whole.patch(RULES, "r", {"spec": {"taint": {"effect": "NoExecute"}}})
    pending = "1 pod needs to be evicted in 1 namespace. 1 pod evicted since starting the controller."
    assert progress_after(10) == (["patient"], "True", pending)
    assert progress_after(15) == ([], "False", "2 pods evicted since starting the controller.")
    written = (change.new for change in space.api.cluster.feed.changes if change.key.endswith("/devicetaintrules/r"))
    messages = [one["message"] for rule in written for one in (rule.get("status") or {}).get("conditions") or ()]
    counts = [re.findall(r"(\d) pods? (?:need|evicted)", message) for message in messages if "would be" not in message]
    assert counts and all(sum(map(int, found)) == 2 for found in counts), "each Pod is either pending or evicted"
    start_pod(space, "late")
    assert "nodeName" not in space.get("pods", "late")["spec"]
    whole.delete(RULES, "r")
    space.api.cluster.advance(10)  # the scheduler's longest backoff
    assert space.get("pods", "late")["spec"]["nodeName"] == "w1"


def test_driver_writes_only_the_status_of_its_own_devices(newest):
    space, whole = newest
    publish_devices(whole, "a")
    start_pod(space, "p")
    driver, report = (
        as_user(space, "driver"),
        {"status": {"devices": [{"driver": DRIVER, "pool": "w1", "device": "a"}]}},
    )
    grant(whole, "driver", "patch", GROUP, "resourceclaims/status")
    grant(whole, "driver", "arbitrary-node:patch", GROUP, "resourceclaims/driver", "other.example.com")
    grant(whole, "driver", "associated-node:patch", GROUP, "resourceclaims/driver", DRIVER)
    with pytest.raises(Refused, match='changing status.devices requires resource="resourceclaims/driver"'):
        driver.patch(CLAIMS, "p", report, "status")
    grant(whole, "driver", "arbitrary-node:patch", GROUP, "resourceclaims/driver", DRIVER)
    driver.patch(CLAIMS, "p", report, "status")
    with pytest.raises(Refused, match='requires resource="resourceclaims/binding", verb="patch"'):
        driver.patch(CLAIMS, "p", {"status": {"reservedFor": None}}, "status")
    space.remove("p")
    assert space.get(CLAIMS, "p")["status"] == {}
