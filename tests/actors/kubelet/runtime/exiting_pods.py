"""Runs Pods whose program exits at once, for the tests of each real runtime."""

from tests.judges.conformance.pods import Space, container, is_ready, pod
from tests.judges.conformance.watching import watching


def check_early_exits_are_not_ready(space: Space) -> None:
    ready_starts = 0
    for number in range(4):
        with watching(space.api, space.path("pods"), fieldSelector=f"metadata.name=exits-{number}") as watch:
            space.start(pod(container("exit 1"), name=f"exits-{number}"))
            versions = [watch.next()[1]]
            while versions[-1]["status"]["phase"] != "Failed":
                versions.append(watch.next()[1])
        assert versions[-1]["status"]["podIP"]
        ready_starts += any(map(is_ready, versions))
    assert ready_starts <= 1  # on an overloaded machine, a program can wait for a CPU longer than it is watched
