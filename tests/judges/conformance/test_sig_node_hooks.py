"""sig-node: postStart and preStop hooks, which call another Pod over HTTP."""

import pytest

from tests.judges.conformance.pods import SLEEP, Space, container, pod, restarts
from tests.judges.conformance.servers import HTTP, server

pytestmark = [pytest.mark.real, pytest.mark.timeout(120)]


@pytest.fixture(scope="module")
def ear(space: Space) -> tuple[str, str]:
    """The name and address of a Pod that logs the path of each request."""
    name = space.start(server("ear"))
    return name, space.ready(name)["status"]["podIP"]


def hook(address: str, kind: str, path: str) -> dict:
    if kind == "http":
        return {"httpGet": {"path": path, "host": address, "port": HTTP}}
    return {"exec": {"command": ["sh", "-c", f"wget -qO- http://{address}:{HTTP}{path}"]}}


BEHAVIOURS = {
    "Pod Lifecycle, post start exec hook": ("postStart", "exec"),
    "Pod Lifecycle, post start http hook": ("postStart", "http"),
    "Pod Lifecycle, prestop exec hook": ("preStop", "exec"),
    "Pod Lifecycle, prestop http hook": ("preStop", "http"),
    "Pods, prestop hook": ("preStop", "exec"),
}


@pytest.mark.parametrize("behaviour", BEHAVIOURS)
def test_a_hook_is_called(behaviour: str, space: Space, ear: tuple[str, str]):
    moment, kind = BEHAVIOURS[behaviour]
    path = "/" + behaviour.lower().replace(" ", "-").replace(",", "")
    made = container(SLEEP, lifecycle={moment: hook(ear[1], kind, path)})
    name = space.start(pod(made, terminationGracePeriodSeconds=15))
    assert restarts(space.ready(name)) == 0
    request_line = f"GET {path} HTTP"
    if moment == "preStop":
        assert request_line not in space.log(ear[0])
        space.remove(name)
    space.read_until(ear[0], lambda text: request_line in text, f"{path} was requested")
