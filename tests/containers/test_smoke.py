"""A cluster with an actor of every role runs the README's example application in containerd."""

from collections.abc import Iterator

import pytest

from kubus.cluster.compose import ACTOR_CLASS_BY_ROLE
from tests.conftest import brought_up
from tests.support.cluster import NODE_ADDRESS, Cluster
from tests.support.real_tier import need_real
from tests.support.terminal import Terminal
from tests.support.tour import deploy_application

pytestmark = [pytest.mark.smoke, pytest.mark.real]

CONFIG = f"""
name: smoke
apiserver: {{bind: {NODE_ADDRESS}, port: 6444}}
balancer: {{bind: {NODE_ADDRESS}, port: 6443}}
nodes:
  m1: {{roles: [state, apiserver, scheduler, controller-manager]}}
  w1: {{roles: [kubelet, proxy, dns, balancer], runtime: containerd}}
"""


@pytest.fixture(scope="module")
def own_real_cluster() -> Iterator[Cluster]:
    need_real()
    yield from brought_up(real=True, config=CONFIG)


def test_every_role_serves_and_a_pod_reaches_a_service_by_name(own_real_cluster: Cluster, tmp_path):
    deploy_application(Terminal(own_real_cluster, tmp_path))
    roles = {actor["name"].partition("@")[0] for actor in own_real_cluster.status()["actors"]}
    assert roles >= set(ACTOR_CLASS_BY_ROLE)
    own_real_cluster.kubectl("delete", "namespace", "web")
