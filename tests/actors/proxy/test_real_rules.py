"""The rules in a kernel: network namespaces as node, pods and a client outside; made and removed by the test.

outside 192.0.2.2 ── 192.0.2.1 node 10.244.0.1 ─ bridge ─┬─ pod a 10.244.0.5
                                                         └─ pod b 10.244.0.6
"""

import asyncio
import os
import re
import socket
import struct
import sys
import time
from collections import Counter
from collections.abc import Iterator

import pytest

from kubus.actors.proxy.endpoints import ProxyLocality, udp_frontends
from kubus.actors.proxy.kernel import configure_tcp_tracking
from kubus.actors.proxy.nftables.base import ServedHosts
from kubus.actors.proxy.nftables.model import Ruleset
from kubus.actors.proxy.nftables.render import render_service
from kubus.actors.proxy.nftables.transaction import render_full_sync
from kubus.actors.proxy.node import render_node_sets
from kubus.api.load_balancer import ANNOUNCED_BY, CONDITION, SOURCE_RANGES_ANNOTATION
from kubus.api.machine.conntrack import delete_stale_flows
from tests.actors.proxy.network import CLUSTER_IP, NODE_IP, OUTSIDE_IP, POD_CIDR, SERVICE_CIDR, TABLE, A, B, Net
from tests.actors.proxy.objects import NODE, Object, endpoint, endpoint_slice, service
from tests.support.polling import eventually
from tests.support.speed import check_in_benchmark

pytestmark = pytest.mark.real

BALANCER_IP, BALANCER_IPV6 = "192.0.2.50", "fd00:b::50"  # of the link to outside
NEW_CLIENTS = 30  # of which all find the same of two endpoints once in half a billion times


# Connects without a limit, for which the kernel has the socket for itself, and prints how long it took to be refused.
# Prints how often the SYN was sent again before the connection was refused, and how long that took.
WAITING_CLIENT = """
import socket, sys, time
def retransmissions():
    names, values = (line.split() for line in open("/proc/net/netstat") if line.startswith("TcpExt:"))
    return int(values[names.index("TCPSynRetrans")])
before, begin = retransmissions(), time.monotonic()
try:
    socket.socket().connect((sys.argv[1], 80))
except ConnectionRefusedError:
    print(retransmissions() - before, time.monotonic() - begin)
"""
# Sends the end of a connection that never began.
STRAY = """
import socket, sys
segment = bytes.fromhex("04d2 0050 00000000 00000000 5001 ffff 0000 0000")
socket.socket(type=socket.SOCK_RAW, proto=socket.IPPROTO_TCP).sendto(segment, (sys.argv[1], 0))
"""
SECOND_TRY_S = 0.9  # after which TCP tries again


@pytest.fixture(scope="module")
def kernel() -> Iterator[Net]:
    if os.geteuid() != 0:
        pytest.skip("network namespaces need root")
    net = Net()
    try:
        net.up()
        net.serve("a")
        net.serve("b")
        yield net
    finally:
        net.down()


@pytest.fixture
def net(kernel: Net) -> Net:
    kernel.ruleset = Ruleset()
    kernel.ruleset.put("", render_node_sets([NODE_IP]))
    kernel.write_all()
    return kernel


def both() -> Object:
    return endpoint_slice(endpoint(A), endpoint(B))


def who(answers: list[str]) -> Counter[str]:
    return Counter(answer.split()[0] for answer in answers)


@pytest.mark.parametrize("where", ["node", "a", "outside"])
def test_a_cluster_ip_is_spread_over_its_endpoints_from_everywhere(net, where):
    net.put(service(), both())
    answers = who(net.fetch(where, CLUSTER_IP, times=40))
    assert set(answers) == {"a", "b"}


@pytest.mark.parametrize("served", [ServedHosts.OWN_MACHINE, ServedHosts.OWN_MACHINE_AND_POOL])
def test_other_hosts_reach_at_most_the_pool_of_a_closed_cluster(net, served):
    external, pooled = "198.51.100.8", "198.51.100.7"
    ports = (("", 80, 30080, "TCP"),)
    balancer = service(type="LoadBalancer", ports=ports, ingress=(pooled,), externalIPs=[NODE_IP, external])
    balancer["status"]["conditions"] = [{"type": CONDITION, "message": NODE_IP}]
    net.write_all(served)
    net.put(balancer, endpoint_slice(endpoint(B)))
    for address in ((CLUSTER_IP, 80), (NODE_IP, 80), (NODE_IP, 30080), (B, 8080)):
        assert who(net.fetch("node", *address) + net.fetch("a", *address)) == {"b": 2}
    assert net.is_dropped("outside", CLUSTER_IP) and net.is_dropped("outside", B, 8080)
    for address in ((NODE_IP, 80), (NODE_IP, 30080)):
        assert net.fetch("outside", *address) == ["ConnectionRefusedError"]
    assert "b" not in who(net.fetch("outside", external))
    assert ("b" in who(net.fetch("outside", pooled))) == (served is ServedHosts.OWN_MACHINE_AND_POOL)


def test_only_non_pod_clients_are_masqueraded(net):
    net.put(service(), endpoint_slice(endpoint(B)))
    assert net.fetch("a", CLUSTER_IP) == [f"b {A}"]
    assert net.fetch("outside", CLUSTER_IP) == ["b 10.244.0.1"]


def test_a_pod_reaches_itself_through_its_service(net):
    net.put(service(), endpoint_slice(endpoint(A)))
    assert net.fetch("a", CLUSTER_IP) == ["a 10.244.0.1"]


def test_a_node_that_is_an_endpoint_keeps_its_address_when_it_connects_to_itself(net):
    net.put(service(), endpoint_slice(endpoint(NODE_IP)))
    net.inside("node", "ip", "address", "add", "198.51.100.53/32", "dev", "lo")  # masquerading would choose this one
    try:
        with net.open_socket("node") as listener, net.open_socket("node") as client:
            listener.bind((NODE_IP, 0))
            listener.listen()
            client.connect(listener.getsockname())
            connection, (source, _) = listener.accept()
            connection.close()
    finally:
        net.inside("node", "ip", "address", "delete", "198.51.100.53/32", "dev", "lo")
    assert source == NODE_IP


@pytest.mark.parametrize("where", ["node", "a", "outside"])
def test_service_without_endpoints_rejects_immediately(net, where):
    net.put(service(), endpoint_slice())
    assert net.fetch(where, CLUSTER_IP) == ["ConnectionRefusedError"]
    retransmissions, elapsed_s = net.inside(where, sys.executable, "-c", WAITING_CLIENT, CLUSTER_IP).split()
    assert retransmissions == "0"
    check_in_benchmark(float(elapsed_s), SECOND_TRY_S, "seconds until the refusal")


def test_unknown_port_is_rejected_and_unknown_cluster_ip_is_dropped(net):
    net.put(service(), both())
    assert net.fetch("a", CLUSTER_IP, 81) == ["ConnectionRefusedError"]
    assert net.is_dropped("a", "10.96.9.9")
    watching = f"ip daddr {SERVICE_CIDR} counter"
    hook = "{ type filter hook prerouting priority 0 ; }"
    net.inside(
        "outside", "nft", "-f", "-", text=f"add table ip t\nadd chain ip t c {hook}\nadd rule ip t c {watching}\n"
    )
    assert net.is_dropped("node", "10.96.9.9")
    listing = net.inside("outside", "nft", "list", "table", "ip", "t")
    net.inside("outside", "nft", "delete", "table", "ip", "t")
    assert "counter packets 0" in listing  # nothing left the node


def test_untracked_packets_are_not_forwarded_to_the_service_cidr(net):
    net.inside("a", sys.executable, "-c", STRAY, "10.96.0.98")
    assert "10.96.0.98" not in net.inside("node", "ip", "neighbour"), "nobody looks for it"


def test_a_node_port_is_served_on_the_nodes_addresses_and_needs_a_claim_for_loopback(net):
    net.put(service(type="NodePort", ports=(("", 80, 30080, "TCP"),)), both())
    assert set(who(net.fetch("outside", NODE_IP, 30080, times=30))) == {"a", "b"}
    assert set(who(net.fetch("node", NODE_IP, 30080, times=30))) == {"a", "b"}
    assert set(who(net.fetch("a", NODE_IP, 30080, times=30))) == {"a", "b"}
    assert net.fetch("node", "127.0.0.1", 30080) == ["ConnectionRefusedError"]


def test_a_node_port_is_not_served_on_the_nodes_other_addresses_unless_wanted(net):
    net.put(service(type="NodePort", ports=(("", 80, 30080, "TCP"),)), both())
    assert net.fetch("a", "10.244.0.1", 30080) == ["ConnectionRefusedError"]
    net.ruleset.put("", render_node_sets(["0.0.0.0/0"]))
    net.write_all()
    assert set(who(net.fetch("a", "10.244.0.1", 30080, times=30))) == {"a", "b"}
    assert net.fetch("node", "127.0.0.1", 30080) == ["ConnectionRefusedError"]


def test_services_that_share_chains_keep_their_own_endpoints(net):
    """The external IP belongs to the Service whose name sorts first, although the other has more endpoints."""
    shared_ip = "198.51.100.9"  # routed to the node
    for name, number, endpoints in (("y", 1, both()), ("x", 2, endpoint_slice(endpoint(B)))):
        ports = (("", 80, 30080 + number, "TCP"),)
        exposed = service(name, f"10.96.0.{number}", type="NodePort", ports=ports, externalIPs=[shared_ip])
        net.put(exposed, endpoints, name=name)
    assert set(who(net.fetch("outside", NODE_IP, 30081, times=30))) == {"a", "b"}
    assert set(who(net.fetch("outside", NODE_IP, 30082, times=30) + net.fetch("outside", shared_ip, times=30))) == {"b"}
    net.put(None, name="x")
    assert set(who(net.fetch("outside", shared_ip, times=30))) == {"a", "b"}


def test_a_node_port_without_endpoints_is_refused(net):
    net.put(service(type="NodePort", ports=(("", 80, 30080, "TCP"),)))
    assert net.fetch("outside", NODE_IP, 30080) == ["ConnectionRefusedError"]
    assert net.fetch("node", NODE_IP, 30080) == ["ConnectionRefusedError"]


def test_external_policy_local_shows_the_clients_address(net):
    local = service(type="NodePort", ports=(("", 80, 30080, "TCP"),), externalTrafficPolicy="Local")
    net.put(local, endpoint_slice(endpoint(A), endpoint(B, node="n2")))
    assert set(net.fetch("outside", NODE_IP, 30080, times=10)) == {f"a {OUTSIDE_IP}"}
    net.put(local, endpoint_slice(endpoint(B, node="n2")))
    assert net.is_dropped("outside", NODE_IP, 30080)
    assert net.fetch("node", NODE_IP, 30080) == ["b 10.244.0.1"]


@pytest.mark.parametrize("place", ["field", "annotation"])
def test_a_load_balancers_address_admits_its_source_ranges_only(net, place):
    def exposed(*ranges: str) -> Object:
        in_field, annotated = (ranges, ["0.0.0.0/0"]) if place == "field" else ((), ranges)
        balancer = service(type="LoadBalancer", ingress=("198.51.100.7",), loadBalancerSourceRanges=list(in_field))
        balancer["metadata"]["annotations"] = {SOURCE_RANGES_ANNOTATION: " , ".join(annotated)}
        return balancer

    net.put(exposed("203.0.113.0/24"), both())
    assert net.is_dropped("outside", "198.51.100.7")
    net.put(exposed("203.0.113.0/24", f"{OUTSIDE_IP}/32"), both())
    assert set(who(net.fetch("outside", "198.51.100.7", times=30))) == {"a", "b"}


def test_load_balancer_ip_is_announced_and_serves_only_service_ports(net):
    balancer = service(type="LoadBalancer", ingress=(BALANCER_IP,))
    balancer["metadata"]["annotations"] = {ANNOUNCED_BY: NODE_IP}
    net.put(balancer, both())
    stale = ("lladdr", "02:00:00:00:00:99", "dev", "eth0", "nud", "reachable")  # who had it before
    net.ip("-n", net.names["outside"], "neighbour", "replace", BALANCER_IP, *stale)
    with net.announcing(balancer):
        eventually(lambda: not net.is_dropped("outside", BALANCER_IP), "it answers")
        for where in ("outside", "node", "a"):
            assert set(who(net.fetch(where, BALANCER_IP, times=30))) == {"a", "b"}
        net.serve("node", 8081)
        assert net.fetch("outside", NODE_IP, 8081) == [f"node {OUTSIDE_IP}"]
        assert net.fetch("outside", BALANCER_IP, 8081) == ["ConnectionRefusedError"]
    elsewhere = {**balancer["metadata"], "annotations": {ANNOUNCED_BY: "192.0.2.3"}}
    with net.announcing(balancer | {"metadata": elsewhere}):
        eventually(lambda: not net.has(BALANCER_IP), "another machine has it")
    with net.announcing(balancer, in_order=True):
        eventually(lambda: net.has(BALANCER_IP), "it is here again")
    assert not net.has(BALANCER_IP), "a proxy that stops leaves it to others"


def test_ipv6_load_balancer_ip_is_announced(net):
    """A program that refuses is the machine's own: the rules of this test are for IPv4."""
    balancer = service(type="LoadBalancer", ingress=(BALANCER_IP, BALANCER_IPV6))
    balancer["metadata"]["annotations"] = {ANNOUNCED_BY: NODE_IP}
    for where, device, address in (("node", "to-outside", "fd00:b::1/64"), ("outside", "eth0", "fd00:b::2/64")):
        net.ip("-n", net.names[where], "address", "replace", address, "dev", device, "nodad")
    stale = ("lladdr", "02:00:00:00:00:99", "dev", "eth0", "nud", "reachable")  # who had it before
    net.ip("-n", net.names["outside"], "neighbour", "replace", BALANCER_IPV6, *stale)
    with net.announcing(balancer, in_order=True):
        eventually(lambda: net.has(BALANCER_IPV6), "the node has the address")
        eventually(lambda: net.fetch("outside", BALANCER_IPV6) == ["ConnectionRefusedError"], "it answers", 20)
        known_by = "from kubus.api.machine import own_address; print(own_address.ipv6_on_same_interface(sys.argv[1]))"
        found = net.inside("node", sys.executable, "-c", f"import sys; {known_by}", NODE_IP)
        assert found == "fd00:b::1\n", "the machine itself is known by its own address"
    assert not net.has(BALANCER_IPV6), "a proxy that stops leaves it to others"


def test_affinity_holds_a_client_through_changes_of_other_endpoints(net):
    sticky = service(sessionAffinity="ClientIP")
    net.put(sticky, both())
    (first,) = who(net.fetch("outside", CLUSTER_IP, times=30))
    away = endpoint_slice(endpoint(A), endpoint(B), endpoint("10.244.0.77"))
    net.put(sticky, away)
    assert set(who(net.fetch("outside", CLUSTER_IP, times=30))) == {first}
    other = "b" if first == "a" else "a"
    net.put(sticky, endpoint_slice(endpoint(A if other == "a" else B)))
    assert set(who(net.fetch("outside", CLUSTER_IP, times=5))) == {other}


def test_affinity_ends_with_its_timeout(net):
    sticky = service(sessionAffinity="ClientIP", sessionAffinityConfig={"clientIP": {"timeoutSeconds": 1}})
    net.put(sticky, both())
    answers = set(who(net.fetch("outside", CLUSTER_IP)))
    for _ in range(NEW_CLIENTS):
        time.sleep(1.2)  # longer than the timeout: each time a new client
        answers |= set(who(net.fetch("outside", CLUSTER_IP)))
        if len(answers) == 2:
            break
    assert answers == {"a", "b"}


def test_incremental_update_keeps_open_connections(net):
    net.put(service("other", "10.96.0.11"), both(), name="other")
    net.put(service(), endpoint_slice(endpoint(A)))
    text = net.put(service(), both())
    assert "10.96.0.11" not in text and "chain" not in text and "delete set" not in text
    assert set(who(net.fetch("a", CLUSTER_IP, times=30))) == {"a", "b"}
    moved = service(ip="10.96.0.12")
    net.put(moved, both())
    assert net.is_dropped("a", CLUSTER_IP) and set(who(net.fetch("a", "10.96.0.12", times=30))) == {"a", "b"}
    assert set(who(net.fetch("a", "10.96.0.11", times=30))) == {"a", "b"}


def test_a_verdict_changes_in_place(net):
    """From served to refused and back: the element moves between maps, or changes its value, in one transaction."""
    policy = service(type="NodePort", ports=(("", 80, 30080, "TCP"),), internalTrafficPolicy="Local")
    for _ in range(2):
        net.put(policy, endpoint_slice(endpoint(A)))
        assert net.fetch("a", CLUSTER_IP) == ["a 10.244.0.1"]
        net.put(policy, endpoint_slice(endpoint(A, node="n2")))
        assert net.is_dropped("b", CLUSTER_IP)
        net.put(policy)
        assert net.fetch("b", CLUSTER_IP) == ["ConnectionRefusedError"]
        net.put(policy | {"spec": policy["spec"] | {"internalTrafficPolicy": "Cluster"}}, both())
        assert set(who(net.fetch("b", CLUSTER_IP, times=30))) == {"a", "b"}


def test_full_rewrite_does_not_affect_clients_and_delete_leaves_nothing(net):
    net.put(service(sessionAffinity="ClientIP", type="NodePort", ports=(("", 80, 30080, "TCP"),)), both())
    net.write_all()
    assert who(net.fetch("a", CLUSTER_IP))
    net.put(None)
    net.ruleset.put("", {})
    listing = net.inside("node", "nft", "list", "table", "ip", TABLE)
    assert "service-" not in listing.replace("service-ips", "").replace("service-nodeports", "")
    assert "affinity-" not in listing and "endpoint-" not in listing.replace("no-endpoint-", "")
    net.inside("node", "nft", "delete", "table", "ip", TABLE)  # as `kubus down --purge` does
    assert net.inside("node", "nft", "list", "ruleset") == ""


def test_two_clusters_share_a_kernel(net):
    net.put(service(), endpoint_slice(endpoint(A)))
    other = Ruleset()
    other.put(
        "default/web",
        render_service(service(ip="10.97.0.10"), [endpoint_slice(endpoint(B))], ProxyLocality(NODE, POD_CIDR)),
    )
    net.nft(render_full_sync("kubus-0ther", POD_CIDR, "10.97.0.0/16", other.difference().added))
    assert who(net.fetch("outside", CLUSTER_IP)) == {"a": 1}
    assert who(net.fetch("outside", "10.97.0.10")) == {"b": 1}
    net.inside("node", "nft", "delete", "table", "ip", "kubus-0ther")
    assert who(net.fetch("outside", CLUSTER_IP)) == {"a": 1}


def cpu_s() -> float:
    """Return the CPU time of this process and of the programs that it has run."""
    return sum(os.times()[:4])


def test_change_among_many_services_writes_only_that_service(net):
    for number in range(1000):
        ip = f"10.96.{number // 200 + 1}.{number % 200 + 1}"
        obj = service(f"s{number}", ip)
        net.ruleset.put(f"default/s{number}", render_service(obj, [both()], ProxyLocality(NODE, POD_CIDR)))
    begin_s = cpu_s()
    net.write_all()
    whole_s = cpu_s() - begin_s
    begin_s = cpu_s()
    written = net.put(service("s7", "10.96.1.8"), endpoint_slice(endpoint(A)), name="s7")
    one_s = cpu_s() - begin_s
    assert net.fetch("a", "10.96.1.8") == ["a 10.244.0.1"]
    assert set(re.findall(r"10\.96\.\d+\.\d+", written)) == {"10.96.1.8"}
    check_in_benchmark(whole_s, 1, "CPU seconds for 1,000 Services")
    check_in_benchmark(one_s, 0.1, "CPU seconds for one change")


@pytest.mark.parametrize(("pod", "ip", "port"), [("b", B, 5353), ("a", A, 5354)], ids=["address", "port"])
def test_udp_flow_moves_off_a_removed_endpoint(net, pod, ip, port):
    """The proxy compares the kernel's flows with the endpoints, so it need not have seen the change."""
    dns = service(ports=(("", 53, 0, "UDP"),))
    before, after = (endpoint_slice(endpoint(i), port=p, protocol="UDP") for i, p in ((A, 5353), (ip, port)))

    def delete_stale() -> int:
        with net.entered("node"):
            return asyncio.run(delete_stale_flows(udp_frontends(dns, [after])))

    with (
        net.open_socket("a", socket.SOCK_DGRAM) as old,
        net.open_socket(pod, socket.SOCK_DGRAM) as new,
        net.open_socket("outside", socket.SOCK_DGRAM) as client,
    ):
        old.bind((A, 5353))
        new.bind((ip, port))

        def reaches(server: socket.socket) -> bool:
            client.sendto(b"ping", (CLUSTER_IP, 53))
            return server.recv(10) == b"ping"

        net.put(dns, before)
        assert reaches(old)
        net.put(dns, after)
        assert reaches(old)
        assert delete_stale() >= 1
        assert reaches(new)
        assert delete_stale() == 0


TCP_REPAIR, TCP_REPAIR_QUEUE, TCP_QUEUE_SEQ = 19, 20, 21  # from linux/tcp.h
RECEIVE_QUEUE, SEND_QUEUE = 1, 2


def out_of_window_segment(connection: socket.socket) -> bytes:
    """Return a segment of an idle connection that is valid except for a sequence number far beyond the window."""
    numbers = []
    connection.setsockopt(socket.IPPROTO_TCP, TCP_REPAIR, 1)
    for queue in (SEND_QUEUE, RECEIVE_QUEUE):
        connection.setsockopt(socket.IPPROTO_TCP, TCP_REPAIR_QUEUE, queue)
        numbers.append(connection.getsockopt(socket.IPPROTO_TCP, TCP_QUEUE_SEQ))
    connection.setsockopt(socket.IPPROTO_TCP, TCP_REPAIR, -1)  # leaves repair mode without a window probe
    (source, source_port), (target, target_port) = connection.getsockname(), connection.getpeername()
    sequence, acknowledged = (numbers[0] + 2**30) % 2**32, numbers[1] % 2**32
    header = struct.pack("!HHIIBBH", source_port, target_port, sequence, acknowledged, 5 << 4, 0x18, 1000)
    rest = b"\0\0late"  # the urgent pointer and the data
    pseudo_header = socket.inet_aton(source) + socket.inet_aton(target) + struct.pack("!HH", 6, 18 + len(rest))
    checksum = -int.from_bytes(pseudo_header + header + rest, "big") % 0xFFFF
    return header + checksum.to_bytes(2, "big") + rest


@pytest.mark.parametrize("where", ["node", "a", "outside"])
def test_out_of_window_segment_does_not_reset_a_service_connection(net, where):
    with net.entered("node"):
        configure_tcp_tracking()
    with net.entered("b"):
        listener, raw = socket.create_server((B, 0)), socket.socket(type=socket.SOCK_RAW, proto=socket.IPPROTO_TCP)
    with listener, raw, net.open_socket(where) as client:
        net.put(service(), endpoint_slice(endpoint(B), port=listener.getsockname()[1]))
        client.connect((CLUSTER_IP, 80))
        with listener.accept()[0] as server:
            raw.sendto(out_of_window_segment(server), (server.getpeername()[0], 0))
            server.sendall(b"still open")
            assert client.recv(20) == b"still open"


def test_nft_error_is_reported():
    from kubus.runtime.system.command import CommandError, run

    with pytest.raises(CommandError, match="syntax error"):
        asyncio.run(run("nft", "-c", "-f", "-", text="add nonsense\n"))
    with pytest.raises(CommandError, match="no-such-tool is not installed"):
        asyncio.run(run("no-such-tool"))


def test_table_check_is_read_only_and_detects_a_deleted_table(net):
    code = f"from kubus.api.machine.nftables import has_rules; print(has_rules({TABLE!r}, 'services'))"
    net.put(service(), endpoint_slice(endpoint(A)))
    before = net.list_rules()
    assert net.inside("node", sys.executable, "-c", code) == "True\n"
    assert net.list_rules() == before
    net.nft("flush ruleset\n")
    assert net.inside("node", sys.executable, "-c", code) == "False\n"
