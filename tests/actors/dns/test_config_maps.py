"""How the DNS actor follows its ConfigMaps, against a real API server."""

import asyncio
import contextlib
import re
from unittest import mock

import dns.message
import dns.name
import dns.rrset
import msgspec
import pytest

from kubus.actors.dns import actor as dns_actor
from kubus.actors.dns import upstream
from kubus.actors.dns.upstream_response import parse_reply
from kubus.api.config import ClusterConfig, DnsConfig, NodeConfig
from kubus.api.name_servers import read_name_servers
from kubus.runtime.actor import Setup
from kubus.runtime.lister_watcher import ListWatchError
from kubus.runtime.problems import current_problems
from tests.support.pages import examples

NODE = NodeConfig(["dns"])
CONFIG = DnsConfig(upstream_nameservers=["10.0.0.1"], stub_domains={"a.test": ["10.0.0.2"], "b.test": ["10.0.0.3"]})
NAMES = ("x.a.test", "x.b.test", "x.other.test")
CONFIGURED = ["10.0.0.2", "10.0.0.3", "10.0.0.1"]


async def answer_with_own_address(server, question, *_):
    name = dns.name.from_wire(question, 0)[0]
    response = dns.message.make_response(dns.message.make_query(name, "A"))
    response.answer.append(dns.rrset.from_text(name, 300, "IN", "A", server.host))
    return parse_reply(response.to_wire(), question)


@contextlib.contextmanager
def following(cluster, directory, api):
    """Yield a DNS actor that follows its ConfigMaps, and has no listeners."""
    settings = msgspec.to_builtins({"cluster": ClusterConfig({"w1": NODE}, dns=CONFIG), "node": NODE})

    async def start():
        actor = dns_actor.DnsActor(Setup("dns@w1", "dns", "w1", settings, directory, directory, ["dns@w1"]))
        return actor, [
            asyncio.create_task(run()) for each in actor._config_maps for run in (each.informer.run, each.run)
        ]

    with (
        mock.patch.object(dns_actor.ApiClient, "of_node", return_value=api),
        mock.patch.object(upstream, "query_upstream", answer_with_own_address),
    ):
        actor, tasks = cluster.run(start())
    actor._questions.has_cluster_synced = True
    yield actor
    assert all([task.cancel() for task in tasks])


async def problems():
    return current_problems()


def write(cluster, name, **data):
    cluster.run(cluster.api.create("configmaps", {"metadata": {"name": name}, "data": data}, "kube-system"))
    cluster.settle()


def servers_of(cluster, actor):
    cluster.settle()
    queries = [dns.message.make_query(name, "A").to_wire() for name in NAMES]
    responses = [query[:2] + cluster.run(actor._questions.answer(query)) for query in queries]
    return [dns.message.from_wire(response).answer[0][0].address for response in responses]


def test_kube_dns_overrides_the_config_while_it_exists(in_process_cluster, tmp_path):
    cluster, api = in_process_cluster, in_process_cluster.api
    with following(cluster, tmp_path, api) as actor:
        assert servers_of(cluster, actor) == CONFIGURED
        write(cluster, "kube-dns", stubDomains='{"A.test.": ["10.1.0.2"]}', upstreamNameservers='["10.1.0.1:5353"]')
        assert servers_of(cluster, actor) == ["10.1.0.2", "10.0.0.3", "10.1.0.1"]
        cluster.run(api.patch("configmaps", "kube-dns", {"data": {"stubDomains": "{"}}, "kube-system"))
        assert servers_of(cluster, actor) == ["10.1.0.2", "10.0.0.3", "10.1.0.1"]
        assert any("kube-system/kube-dns: stubDomains" in line for line in cluster.run(problems()))
        cluster.run(api.delete("configmaps", "kube-dns", "kube-system"))
        assert servers_of(cluster, actor) == CONFIGURED
        assert not any("kube-dns" in line for line in cluster.run(problems()))


def test_corefile_and_config_apply_while_kube_dns_cannot_be_read(in_process_cluster, tmp_path):
    cluster = in_process_cluster
    denied = mock.Mock(["list"], list=mock.AsyncMock(side_effect=ListWatchError("forbidden")))

    def source(*args, field_selector=""):
        is_denied = field_selector.endswith("kube-dns")
        return denied if is_denied else cluster.api.source(*args, field_selector=field_selector)

    with following(cluster, tmp_path, mock.Mock(source=source)) as actor:
        write(cluster, "coredns", Corefile=".:53 {\n forward . 10.2.0.1\n}")
        cluster.run(actor._wait_for_sync())
        assert denied.list.called
        assert servers_of(cluster, actor) == ["10.0.0.2", "10.0.0.3", "10.2.0.1"]


def test_example_of_the_manual_is_valid():
    (command,) = examples("networking.md", "Upstream servers")
    servers = read_name_servers(dict(re.findall(r"--from-literal='(\w+)=(.*)'", command)))
    assert (servers.stub_domains, servers.upstream_nameservers) == ({"corp.example": ["10.0.0.4:5353"]}, ["10.0.0.2"])


@pytest.mark.parametrize(
    ("key", "value", "message"),
    [
        ("stubDomains", "[]", "expected a JSON object"),
        ("stubDomains", "", r'expected a JSON object .* such as {"corp.example": \["10.0.0.4"\]}'),
        ("stubDomains", '{"a.test": "10.0.0.1"}', "with a list of servers for each domain"),
        ("upstreamNameservers", "", r'expected a JSON list .* such as \["10.0.0.2"\]'),
        ("stubDomains", '{"a b": ["10.0.0.1"]}', "expected a domain"),
        ("stubDomains", '{"a.test": []}', "has no server"),
        ("stubDomains", '{"a.test": ["ns.test"]}', "a.test: expected an IP address"),
        ("upstreamNameservers", "10.0.0.1", "upstreamNameservers: "),
        ("upstreamNameservers", '["10.0.0.1:0"]', "expected an IP address"),
        ("upstreamNameservers", msgspec.json.encode(["10.0.0.1"] * 16).decode(), "at most 15"),
    ],
)
def test_invalid_servers_are_refused(key, value, message):
    with pytest.raises(ValueError, match=message):
        read_name_servers({key: value})
