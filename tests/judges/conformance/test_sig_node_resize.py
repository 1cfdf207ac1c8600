"""sig-node: resizing the containers of a running Pod."""

from typing import NamedTuple

import pytest

from kubus.actors.kubelet.runtime.cgroups import cpu_weight
from tests.judges.conformance.access import PROTOBUF, STRATEGIC, Object, go_json
from tests.judges.conformance.pods import Space, container, is_ready, pod, restarts, status_of, stoppable
from tests.support.polling import eventually

pytestmark = [pytest.mark.real, pytest.mark.timeout(180)]

# Prints the cgroup version, and the container's CPU weight, CPU quota and memory limit. For "no limit", v1 has a
# quota of -1 and a memory limit with 19 digits.
WATCH_CGROUP = """
    cd /sys/fs/cgroup
    while sleep 0.2; do
        if [ -e memory.max ]; then
            read weight < cpu.weight; read quota period < cpu.max; read memory < memory.max
            echo v2 $weight $quota $memory
        else
            read weight < cpu/cpu.shares; read quota < cpu/cpu.cfs_quota_us; read memory < memory/memory.limit_in_bytes
            [ $quota = -1 ] && quota=max; [ ${#memory} = 19 ] && memory=max
            echo v1 $weight $quota $memory
        fi
    done"""
MIN_SHARES, MAX_SHARES, MIN_QUOTA_US = 2, 262_144, 1000  # the kernel's bounds


class Size(NamedTuple):
    """The requests and limits of a container, in millicores and MiB. Zero means that the value is not set."""

    cpu: int = 0
    memory: int = 0
    cpu_limit: int = 0
    memory_limit: int = 0

    def resources(self) -> Object:
        pairs = {"requests": (self.cpu, self.memory), "limits": (self.cpu_limit, self.memory_limit)}
        return {
            kind: ({"cpu": f"{cpu}m"} if cpu else {}) | ({"memory": f"{memory}Mi"} if memory else {})
            for kind, (cpu, memory) in pairs.items()
            if cpu or memory
        }

    def is_in_log(self, log: str) -> bool:
        """Return whether the last line of WATCH_CGROUP shows this size."""
        shares = max(self.cpu * 1024 // 1000, MIN_SHARES)
        linear_weight = 1 + (shares - MIN_SHARES) * 9999 // (MAX_SHARES - MIN_SHARES)  # as older runtimes convert
        weights = (f"v1 {shares}", f"v2 {cpu_weight(shares)}", f"v2 {linear_weight}")
        quota = max(self.cpu_limit * 100, MIN_QUOTA_US) if self.cpu_limit else "max"
        return log.splitlines()[-1] in {f"{weight} {quota} {self.memory_limit << 20 or 'max'}" for weight in weights}


def guaranteed(*amounts: tuple[int, int]) -> list[Size]:
    return [Size(cpu, memory, cpu, memory) for cpu, memory in amounts]


def by_container(sizes: list[Size]) -> dict[str, Size]:
    return {f"c{number}": size for number, size in enumerate(sizes)}


def start(space: Space, sizes: list[Size]) -> str:
    named = by_container(sizes).items()
    name = space.start(pod(*(container(stoppable(WATCH_CGROUP), of, resources=size.resources()) for of, size in named)))
    wait_for_sizes(space, name, sizes)
    return name


def wait_for_sizes(space: Space, name: str, sizes: list[Size]) -> None:
    """Wait until each container has its size in the spec, in the status and in its cgroup, without a restart."""
    named = by_container(sizes)

    def is_reported(found: Object) -> bool:
        return is_ready(found) and all(status_of(found, of)["resources"] == named[of].resources() for of in named)

    found = space.when(name, is_reported, f"the status has {sizes}", 60)
    assert [item["resources"] for item in found["spec"]["containers"]] == [size.resources() for size in sizes]
    assert found["status"]["observedGeneration"] == found["metadata"]["generation"]
    assert not [item for item in found["status"]["conditions"] if item["type"].startswith("PodResize")]
    for of, size in named.items():
        space.read_until(name, size.is_in_log, f"the cgroup has {size}", of)
        assert restarts(found, of) == 0


EQUAL = guaranteed((100, 100), (100, 100), (100, 100))

# The sizes with which a Pod starts, followed by those of each resize.
STEPS = {
    "In-place Pod Resize, guaranteed pods with multiple containers, net increase": [
        EQUAL,
        guaranteed((150, 150), (150, 150), (50, 50)),
        EQUAL,
    ],
    "In-place Pod Resize, guaranteed pods with multiple containers, net decrease": [
        EQUAL,
        guaranteed((150, 150), (50, 50), (50, 50)),
        EQUAL,
    ],
    "In-place Pod Resize, guaranteed pods with multiple containers, various operations": [
        EQUAL,
        guaranteed((150, 100), (50, 150), (150, 150)),
        EQUAL,
    ],
    "In-place Pod Resize, burtable pod with multiple containers and various operations": [
        [Size(cpu=100), Size(memory=100), Size(100, 100), Size(cpu=100), Size(memory=100)],
        [Size(cpu=150, cpu_limit=200), Size(memory=50, memory_limit=200), Size(100, 50), Size(50, 100), Size(100, 150)],
    ],
    # The two small sizes give the same cgroup. The container starts larger, because it would start slowly with 10m.
    "In-place Pod Resize, burstable pod resized with equivalents": [
        [Size(cpu=100, cpu_limit=200)],
        [Size(cpu=2, cpu_limit=10)],
        [Size(cpu=1, cpu_limit=5)],
        [Size(cpu=2, cpu_limit=10)],
    ],
}


@pytest.mark.parametrize("behaviour", STEPS)
def test_patch_resizes_containers_in_place(behaviour: str, space: Space):
    first, *resizes = STEPS[behaviour]
    name = start(space, first)
    for sizes in resizes:
        containers = [{"name": of, "resources": size.resources()} for of, size in by_container(sizes).items()]
        space.patch("pods", name, {"spec": {"containers": containers}}, sub="resize", kind=STRATEGIC)
        wait_for_sizes(space, name, sizes)
    space.remove(name)


def test_in_place_pod_resize_read_and_replace_endpoints(space: Space):
    """In-place Pod Resize, read and replace endpoints"""
    name, larger = start(space, guaranteed((100, 100))), guaranteed((200, 200))
    resources = larger[0].resources()
    assert space.get("pods", name)["metadata"]["generation"] == 1
    space.modify("pods", name, lambda found: found["spec"]["containers"][0].update(resources=resources), "resize")
    updated = space.get("pods", name)
    assert (updated["metadata"]["generation"], updated["spec"]["containers"][0]["resources"]) == (2, resources)
    wait_for_sizes(space, name, larger)
    eventually(lambda: space.get("pods", name) == space.get("pods", name, "resize"), "both endpoints agree")
    # A typed Go client keeps the bytes of each field set from Protobuf. A dynamic one reads JSON, and sorts the keys.
    entries = space.get("pods", name, "resize")["metadata"]["managedFields"]
    typed = space.api.send_request("GET", space.path("pods", name), headers={"Accept": PROTOBUF}).body
    assert len(entries) > 1 and all(go_json(entry["fieldsV1"]) in typed for entry in entries)
    space.remove(name)
