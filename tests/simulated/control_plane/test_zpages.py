"""The /statusz and /flagz pages of the API server and the kubelet."""

import yaml

from tests.support.in_process import StartCluster

COMPONENT_BY_PREFIX = {"": "kube-apiserver", "/api/v1/nodes/w1/proxy": "kubelet"}


def test_pages_are_text_unless_the_client_names_their_kind(start_cluster: StartCluster):
    cluster = start_cluster(nodes=1, kubernetes_version="1.36")
    for prefix, component in COMPONENT_BY_PREFIX.items():
        text = cluster.request("GET", f"{prefix}/statusz", accept="application/json, */*").body.decode()
        assert text.startswith(f"\n{component} statusz\n") and "Emulation version: 1.36\n" in text
        assert cluster.request("GET", f"{prefix}/statusz", accept="application/json").status == 406
        for encoding in ("json", "yaml"):
            accept = f"application/{encoding};g=config.k8s.io;v=v1beta1;as=Flagz"
            page = yaml.safe_load(cluster.request("GET", f"{prefix}/flagz", accept=accept).body)
            assert (page["apiVersion"], page["metadata"]["name"]) == ("config.k8s.io/v1beta1", component)
            assert page["flags"].items() & {("event_ttl_s", "3600"), ("max_pods", "110")}


def test_each_page_has_its_own_gate(start_cluster: StartCluster):
    cluster = start_cluster(nodes=1, feature_gates={"ComponentFlagz": False})
    for prefix in COMPONENT_BY_PREFIX:
        assert cluster.request("GET", f"{prefix}/flagz", accept="*/*").status == 404
        assert cluster.request("GET", f"{prefix}/statusz", accept="*/*").status == 200
