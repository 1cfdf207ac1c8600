"""Pods that a rootless cluster cannot run.

tests/containers/e2e/test_rootless.py checks the Events of a real cluster.
"""

import pytest

from kubus.actors.kubelet.pods.kuberuntime.rootless_limits import RootlessLimitError, RootlessLimits
from kubus.actors.kubelet.runtime.runtime import ContainerSecurity

LIMITS = RootlessLimits(max_user_id=65536, max_group_id=70000)


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"hostPID": True}, "hostPID"),
        ({"hostUsers": False}, "hostUsers"),
        ({"securityContext": {"runAsUser": 65537}}, "user ID 65537 is above 65536.*/etc/subuid"),
        ({"containers": [{"name": "c", "securityContext": {"runAsUser": 65537}}]}, "user ID 65537"),
        ({"securityContext": {"runAsGroup": 70001}}, "group ID 70001 is above 70000.*/etc/subgid"),
        ({"securityContext": {"fsGroup": 70001}}, "group ID 70001"),
        ({"securityContext": {"supplementalGroups": [1, 70001]}}, "group ID 70001"),
    ],
)
def test_the_error_names_the_limit(spec, message):
    with pytest.raises(RootlessLimitError, match=message):
        LIMITS.check_pod({"spec": {"containers": []} | spec})


def test_the_user_of_an_image_counts_unless_the_pod_overrides_it():
    LIMITS.check_ids(ContainerSecurity(run_as_user=65536, run_as_group=70000), "100000")
    with pytest.raises(RootlessLimitError, match="user ID 100000"):
        LIMITS.check_ids(ContainerSecurity(), "100000")
