"""The message of a WaitError fits on one screen, and its attributes have the rest."""

import pytest
import yaml

from tests.kubus.diagnosis.places import wait
from tests.processes.python.workloads import CRASHES, apply, workload

SCREEN_LINES = 24


@pytest.mark.parametrize(("annotations", "shown"), [(CRASHES, "exited with status 3"), ({}, "\nstatus:\n")])
def test_the_message_has_the_cause_and_an_attribute_has_the_object(start_cluster, annotations, shown):
    cluster = start_cluster(nodes=1)
    apply(cluster, workload("Deployment", annotations=annotations, replicas=5))
    cluster.advance(20)
    error = wait(cluster, "deploy", "web", "Never", limit_s=0)
    assert shown in str(error) and len(str(error).splitlines()) < SCREEN_LINES and str(error).count("Log of Pod") <= 1
    assert yaml.safe_load(error.object_yaml)["spec"]["replicas"] == 5
    assert annotations or ("- Available=True" in str(error) and "- Progressing=True" in str(error))
