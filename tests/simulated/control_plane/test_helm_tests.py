"""Helm hooks on simulated nodes, where no test can run."""

import pytest

from tests.judges.conformance.control_plane.workloads import deployment
from tests.judges.conformance.pods import Space

EXIT_CODE = "simulated.kubus.dev/exit-code"


@pytest.mark.parametrize("kind", ["Pod", "Job"])
@pytest.mark.parametrize(
    ("hook", "annotations", "phase"),
    [
        ("test", {}, "Failed"),
        ("post-install, test-success", {}, "Failed"),
        ("test", {"simulated.kubus.dev/run-seconds": "1"}, "Failed"),
        ("test", {EXIT_CODE: "none"}, "Failed"),
        ("test", {EXIT_CODE: "3"}, "Failed"),
        ("test", {EXIT_CODE: "0"}, "Succeeded"),
        ("pre-install", {}, "Succeeded"),
    ],
)
def test_a_helm_test_fails_unless_it_has_an_exit_code(space: Space, kind, hook, annotations, phase):
    spec = deployment("web")["spec"]["template"]["spec"] | {"restartPolicy": "Never"}
    metadata = {"name": "hook", "annotations": {"helm.sh/hook": hook}}
    if kind == "Pod":
        metadata["annotations"] |= annotations
        space.create("pods", {"metadata": metadata, "spec": spec})
    else:
        template = {"metadata": {"annotations": annotations}, "spec": spec}
        space.create("batch/v1/jobs", {"metadata": metadata, "spec": {"template": template, "backoffLimit": 0}})
    space.api.cluster.advance(10)
    assert [pod["status"]["phase"] for pod in space.list("pods")] == [phase]
