"""What the Python client does with empty and extreme arguments that are valid."""

import asyncio
import math
import warnings

import pytest
import yaml
from cryptography import x509

import kubus
from kubus.chaos.programs import pod_faults
from tests.support import installed

pytestmark = [pytest.mark.processes, pytest.mark.timeout(300)]
MISSPELLED = {"metadata": {"generateName": "misspelled-"}, "dta": {}}


@pytest.fixture(scope="module")
def cluster():
    with kubus.temporary_cluster(nodes="simulated") as cluster:
        for namespace in ("default", "kube-public"):
            cluster.create("secrets", {"metadata": {"name": "both"}}, namespace)
        yield cluster


def namespaces_of(objects):
    return sorted(obj["metadata"]["namespace"] for obj in objects if obj["metadata"]["name"] == "both")


def test_the_empty_namespace_lists_and_watches_all(cluster):
    assert namespaces_of(cluster.objects("secrets", "")) == ["default", "kube-public"]
    events = cluster.watch("secrets", "", field_selector="metadata.name=both", timeout_s=60)
    assert namespaces_of(next(events).object for _ in range(2)) == ["default", "kube-public"]


@pytest.mark.parametrize("selector", [{"label_selector": " "}, {"field_selector": ","}])
def test_a_blank_selector_reads_all(cluster, selector):
    assert namespaces_of(cluster.objects("secrets", **selector)) == ["default", "kube-public"]
    assert namespaces_of([next(cluster.watch("secrets", "kube-public", **selector)).object]) == ["kube-public"]


def test_the_empty_subresource_is_the_object(cluster):
    async def write(api):
        new = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "whole", "namespace": "default"}}
        made = await api.create("configmaps", new, subresource="", name="")
        await api.update("configmaps", made | {"data": {"updated": ""}}, subresource="")
        await api.apply("configmaps", new | {"data": {"applied": ""}}, subresource="")
        return await api.get("configmaps", "whole", "default", subresource="")

    assert set(cluster._with_api(write)["data"]) == {"updated", "applied"}
    assert "patched" in cluster.patch("configmaps", "whole", {"data": {"patched": ""}}, subresource="")["data"]


def test_the_empty_namespace_of_peers_is_that_of_the_pods(cluster, monkeypatch):
    monkeypatch.setattr(pod_faults, "hold", lambda cluster, fault, timeout_s: fault)  # simulated nodes have no packets
    assert cluster.partition("app=a", "app=b", namespace="shop", peer_namespace="").peers.namespaces == ("shop",)


def test_the_empty_path_selects_a_data_directory_that_is_the_working_directory(cluster, monkeypatch):
    monkeypatch.chdir(cluster.data_dir)
    with kubus.connect("") as connection:
        assert connection.data_dir.samefile(cluster.data_dir)


def test_an_empty_group_is_no_group(cluster):
    printed = cluster.run(*installed.command("kubeconfig", "--user=jane", "--group=", "--group=dev"))
    (user,) = yaml.load(printed.replace("-data: ", "-data: !!binary "), yaml.SafeLoader)["users"]
    subject = x509.load_pem_x509_certificate(user["user"]["client-certificate-data"]).subject
    assert sorted(attribute.value for attribute in subject) == ["dev", "jane"]


def test_a_wait_may_have_no_limit(cluster):
    assert cluster.wait("secrets/v1", "both", timeout_s=math.inf)["metadata"]["name"] == "both"


def test_a_watch_that_cannot_start_raises_at_once(cluster):
    async def await_start():
        async with cluster.connect_async() as client:
            await client.watch("misspelled")

    async def iterate():
        async with cluster.connect_async() as client:
            await anext(client.watch("misspelled"))

    for start in (
        lambda: asyncio.run(iterate()),
        lambda: cluster.watch("misspelled"),
        lambda: cluster.watch("misspelled", timeout_s=60),
        lambda: cluster.watch({"apiVersion": "v1", "kind": "Misspelled", "metadata": {"name": "a"}}),
        lambda: asyncio.run(await_start()),
    ):
        with pytest.raises(kubus.ApiError, match="doesn't have a resource type"):
            start()


@pytest.mark.parametrize("subject", [{}, {"category": kubus.ApiWarning}, {"message": "unknown field"}])
def test_a_warning_follows_the_filters_of_the_program(cluster, subject):
    with warnings.catch_warnings(), pytest.raises(kubus.ApiWarning, match='"dta"'):
        warnings.filterwarnings("error", **subject)
        cluster.create("configmaps", MISSPELLED)
