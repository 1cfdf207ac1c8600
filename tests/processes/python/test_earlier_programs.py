"""Calls that one release has changed, as the programs of the releases before and after it make them."""

import asyncio
import math
import time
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
    events = cluster.watch("secrets", "", field_selector="metadata.name=both", limit_s=60)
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
    assert cluster.wait("secrets/v1", "both", limit_s=math.inf)["metadata"]["name"] == "both"


def test_a_watch_raises_at_the_call(cluster):
    async def await_start():
        async with cluster.connect_async() as client:
            await client.watch("misspelled")

    for start in (
        lambda: cluster.watch("misspelled"),
        lambda: cluster.watch("misspelled", limit_s=60),
        lambda: cluster.watch("misspelled", timeout_s=60),
        lambda: cluster.watch({"apiVersion": "v1", "kind": "Misspelled", "metadata": {"name": "a"}}),
        lambda: asyncio.run(await_start()),
    ):
        with pytest.raises(kubus.ApiError, match="doesn't have a resource type"):
            start()


def test_an_asyncio_watch_may_precede_its_resource(cluster):
    async def watch_and_create():
        async with cluster.connect_async() as client:
            events = client.watch("widgets.example.com", limit_s=60)
            await client.create("crd", {"metadata": {"name": "widgets.example.com"}, "spec": spec})
            await client.wait("crd", "widgets.example.com", "Established")
            (made,) = await client.apply({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "a"}})
            assert await anext(events) == ("ADDED", made)

    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    names = {"kind": "Widget", "plural": "widgets"}
    spec = {"group": "example.com", "scope": "Namespaced", "names": names, "versions": [version]}
    asyncio.run(watch_and_create())


def test_limit_s_counts_from_the_first_iteration(cluster):
    events = cluster.watch("secrets", field_selector="metadata.name=absent", limit_s=0.5)
    with pytest.raises(TimeoutError):
        next(cluster.watch("secrets", field_selector="metadata.name=absent", timeout_s=0.5))
    began_s = time.monotonic()
    with pytest.raises(TimeoutError):
        next(events)
    assert time.monotonic() - began_s > 0.4


@pytest.mark.parametrize("subject", [{}, {"category": kubus.ApiWarning}, {"message": "unknown field"}])
def test_a_warning_follows_the_filters_of_the_program(cluster, subject):
    with warnings.catch_warnings(), pytest.raises(kubus.ApiWarning, match='"dta"'):
        warnings.filterwarnings("error", **subject)
        cluster.create("configmaps", MISSPELLED)
