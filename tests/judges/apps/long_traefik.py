"""Traefik serves an Ingress and a Gateway from a Pod, behind a LoadBalancer Service."""

import os
import re
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from tests.support.cluster import Cluster
from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.report import excuse

pytestmark = pytest.mark.long

GATEWAY_GROUP = "gateway.networking.k8s.io"
GATEWAY_KINDS = {
    "gatewayclasses": "GatewayClass",
    "backendtlspolicies": "BackendTLSPolicy",
    **{f"{kind.lower()}s": kind for kind in ("Gateway", "HTTPRoute", "GRPCRoute", "TLSRoute", "ReferenceGrant")},
}


def gateway_crds() -> str:
    """Return the file $KUBUS_GATEWAY_CRDS, or CRDs without schemas, because conda-forge lacks the published ones."""
    if path := os.environ.get("KUBUS_GATEWAY_CRDS"):
        return Path(path).read_text()
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [
        {"name": name, "served": True, "storage": name == "v1", "schema": schema, "subresources": {"status": {}}}
        for name in ("v1", "v1beta1")
    ]
    crds = []
    for plural, kind in GATEWAY_KINDS.items():
        metadata = {"name": f"{plural}.{GATEWAY_GROUP}", "annotations": {"api-approved.kubernetes.io": "unapproved"}}
        scope = "Cluster" if kind == "GatewayClass" else "Namespaced"
        spec = {"group": GATEWAY_GROUP, "scope": scope, "names": {"plural": plural, "kind": kind}, "versions": versions}
        crds.append(
            {
                "apiVersion": "apiextensions.k8s.io/v1",
                "kind": "CustomResourceDefinition",
                "metadata": metadata,
                "spec": spec,
            }
        )
    return yaml.safe_dump_all(crds)


def offline_commands(documented: str, prefix: Path) -> tuple[str, str]:
    """Return the commands that install and remove Traefik, with the chart $KUBUS_TRAEFIK_CHART or else a stand-in."""
    crds, helm = documented.strip().split("\n", 1)
    crds = re.sub(r"https://\S+/", "", crds)
    if chart := os.environ.get("KUBUS_TRAEFIK_CHART"):
        local = "image.registry=apps.test,versionOverride=v3.7.0,global.checkNewVersion=false"
        helm = re.sub(r"oci://\S+", f"{chart} --set {local} --set-string image.tag=1", helm)
        uninstall = f"{prefix}/bin/helm uninstall traefik --namespace gateway; kubectl delete namespace gateway"
        return f"{crds}\n{prefix}/bin/{helm}", uninstall
    manifest = Path(__file__).with_name("traefik-gateway.yaml")
    install = f"{crds}\nkubectl wait --for=condition=Established crd --all\nkubectl apply -f {manifest}"
    return install, f"kubectl delete -f {manifest}"


def test_gateway_api_recipe(cluster: Cluster, build_image: Callable[[str], None], prefix: Path, tmp_path: Path) -> None:
    build_image("traefik")
    install, route, request = examples("ingress.md", "Gateway API")
    (tmp_path / "standard-install.yaml").write_text(gateway_crds())
    install, uninstall = offline_commands(install, prefix)
    (tmp_path / "route.yaml").write_text(route)
    assert cluster.run("sh", "-ec", f"cd {tmp_path}\n{install}\n{request}", limit_s=300).stdout.endswith("\nshop\n")
    address = cluster.get("-n", "gateway", "gateway/traefik-gateway")["status"]["addresses"][0]["value"]
    curl = ("curl", "-sS", "--noproxy", "*", "-m", "5", "-H", "Host: shop.localhost", address)
    assert cluster.run(*curl).stdout == "shop\n"
    cluster.kubectl("delete", "httproute/shop")
    eventually(lambda: cluster.run(*curl).stdout == "404 page not found\n", "the route to be removed")
    cluster.kubectl("delete", "pod/shop", "service/shop", "--now")
    cluster.run("sh", "-ec", f"{uninstall}; kubectl delete -f {tmp_path}/standard-install.yaml", limit_s=240)


def test_ingress_follows_the_pods_of_its_service(cluster: Cluster, build_image: Callable[[str], None]) -> None:
    build_image("traefik")
    workloads, _, ingress = Path(__file__).with_name("traefik.yaml").read_text().rpartition("\n---\n")
    cluster.apply(workloads)
    cluster.kubectl(
        "-n", "traefik", "wait", "--for=condition=Available", "deploy", "--all", "--timeout=3m", limit_s=200
    )
    ready = "--for=jsonpath={.endpoints[0].conditions.ready}=true"
    cluster.kubectl("-n", "traefik", "wait", "endpointslices", "--all", ready)
    cluster.apply(ingress)  # Traefik logs an error for an Ingress without endpoints

    def published_address() -> str:
        return str(cluster.get("-n", "traefik", "ingress", "site")["status"]["loadBalancer"]["ingress"][0]["ip"])

    address = eventually(published_address, "Traefik to publish the address of its Service in the Ingress", 60)

    def fetch(host: str) -> str:
        return cluster.run("curl", "-sS", "--noproxy", "*", "-m", "5", "-H", f"Host: {host}", address).stdout.strip()

    def is_balanced_over(count: int) -> bool:
        pods = {pod["metadata"]["name"] for pod in cluster.get("-n", "traefik", "pods", "-l", "app=site")["items"]}
        assert len(pods) == count
        assert {fetch("site.test") for _ in range(4 * count)} == pods
        return True

    eventually(lambda: is_balanced_over(2), "responses from both Pods", 60)
    assert fetch("other.test") == "404 page not found"
    cluster.kubectl("-n", "traefik", "scale", "deploy/site", "--replicas=3")
    cluster.kubectl("-n", "traefik", "rollout", "restart", "deploy/site")
    cluster.kubectl("-n", "traefik", "rollout", "status", "deploy/site", "--timeout=2m", limit_s=140)
    eventually(lambda: is_balanced_over(3), "responses from the three new Pods", 60)
    cluster.kubectl("-n", "traefik", "delete", "ingress", "site")
    eventually(lambda: fetch("site.test") == "404 page not found", "the route to be removed")
    errors = [line for line in cluster.kubectl("-n", "traefik", "logs", "deploy/traefik").splitlines() if "ERR" in line]
    # Traefik repeats its write of the status if another event arrives before the one of that write.
    assert [line for line in errors if "Operation cannot be fulfilled on ingresses" not in line] == []
    excuse("conflicts of Traefik with its own write", errors, limit=1)
    cluster.kubectl("delete", "namespace", "traefik", limit_s=120)
