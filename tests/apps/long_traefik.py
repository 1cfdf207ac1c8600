"""Traefik serves an Ingress from a Pod, behind a LoadBalancer Service."""

from collections.abc import Callable
from pathlib import Path

from tests.cluster import Cluster
from tests.polling import eventually


def test_ingress_follows_the_pods_of_its_service(cluster: Cluster, build_image: Callable[[str], None]) -> None:
    build_image("traefik")
    cluster.apply(Path(__file__).with_name("traefik.yaml").read_text())
    cluster.kubectl(
        "-n", "traefik", "wait", "--for=condition=Available", "deploy", "--all", "--timeout=3m", limit_s=200
    )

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
    assert "ERR" not in cluster.kubectl("-n", "traefik", "logs", "deploy/traefik")
    cluster.kubectl("delete", "namespace", "traefik", limit_s=120)
