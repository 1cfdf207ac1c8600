"""The settings with which the API objects of a cluster resemble those of kind."""

from tests.in_process import StartCluster, spaces_of

CONTROL_PLANE = "node-role.kubernetes.io/control-plane"
NODES = """
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
  first: {roles: [kubelet], runtime: simulated, labels: {node-role.kubernetes.io/control-plane: ""}}
  many: {roles: [kubelet], runtime: simulated, count: 2, labels: {node-role.kubernetes.io/edge: ""}}
"""


def test_nodes_register_with_the_role_labels_of_the_config(start_cluster: StartCluster):
    _, whole = spaces_of(start_cluster(NODES))
    assert whole.get("nodes", "first")["metadata"]["labels"][CONTROL_PLANE] == ""
    assert whole.get("nodes", "many-1")["metadata"]["labels"]["node-role.kubernetes.io/edge"] == ""
