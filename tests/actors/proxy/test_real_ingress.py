"""Ingresses from the controller's merge to a real HAProxy, in a network namespace without a cluster."""

import asyncio
import base64
import contextlib
import datetime
import http.client
import http.server
import itertools
import json
import random
import re
import socketserver
import ssl
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import dns.message
import dns.rrset
import pytest

from kubus.actors.controller_manager.ingress import certificates
from kubus.actors.controller_manager.ingress.routing import ObjectLookups, merge_ingresses
from kubus.actors.proxy.ingress.processes import MAX_DRAINING_PROCESSES, MIN_DRAINING_S, HaproxyProcesses
from kubus.api.cluster_dns import DNS_SERVICE_KEY
from kubus.api.objects.ingress import MAX_PATH_BYTES, RoutingTable, decode_routing_table, encode_routing_table
from kubus.runtime.clock import ManualClock
from tests.actors.controller_manager.ingresses import SECRETS, backend, ingress, nginx, rule
from tests.actors.kubelet.containerd.node import own_network
from tests.polling import eventually
from tests.real_tier import need_real

pytestmark = pytest.mark.real

# gRPC opens sockets in threads that it shares within a process, and those may be in another network namespace.
GRPC_PROGRAM = Path(__file__).with_name("grpc_calls.py")
ADDRESS = "192.0.2.1"
NOW = datetime.datetime.now(datetime.UTC)  # gRPC clients always verify the certificate
CA = {"data": certificates.create_ca(NOW)}
PEM = certificates.ensure_default_certificate("", CA, ["a.localhost"], NOW)
RECORDS = {"outside.test.": ADDRESS, "loopback.test.": "127.0.0.1"}
SERVICES = {
    DNS_SERVICE_KEY: {"spec": {"clusterIP": ADDRESS, "clusterIPs": [ADDRESS]}},
    "shop/web": {"spec": {"clusterIP": ADDRESS, "ports": [{"port": port} for port in (80, 443, 81, 444)]}},
} | {
    f"shop/{name}": {"spec": {"type": "ExternalName", "externalName": name}}
    for name in ("outside.test", "loopback.test", "unknown.test", ADDRESS)
}


class Echo(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = json.dumps({"path": self.requestline.split()[1], "headers": dict(self.headers)}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *arguments):
        pass


class Resolver(socketserver.BaseRequestHandler):
    def handle(self):
        query = dns.message.from_wire(self.request[0])
        response, name = dns.message.make_response(query), query.question[0].name.to_text()
        if name in RECORDS:
            response.answer.append(dns.rrset.from_text(name, 5, "IN", "A", RECORDS[name]))
        else:
            response.set_rcode(dns.rcode.NXDOMAIN)
        self.request[1].sendto(response.to_wire(), self.client_address)


class Proxy:
    def __init__(self):
        self.clock = ManualClock()
        self.processes = HaproxyProcesses(ADDRESS, self.clock)

    def serve(self, *ingresses):
        merged = merge_ingresses(ingresses, ObjectLookups(SERVICES.get, lambda key: [], SECRETS.get))
        table = RoutingTable(tuple(merged.routes), tuple(merged.certificates), PEM, merged.dns_address)
        self.warnings = merged.warnings
        assert self.processes.reap() == []
        asyncio.run(self.processes.serve(decode_routing_table({"data": encode_routing_table(table)})))
        return self.processes.table == table

    def connect(self, source="127.0.0.1"):
        return http.client.HTTPConnection(ADDRESS, self.processes.ports["http"], 60, (source, 0))

    def get(self, path="/", host="a.test", source="127.0.0.1", **headers):
        with contextlib.closing(self.connect(source)) as connection:
            return request(connection, path, host, **headers)


def request(connection, path="/", host="a.test", **headers):
    connection.request("GET", path, headers={"Host": host, **headers})
    response = connection.getresponse()
    response.body = response.read().decode()
    return response


@pytest.fixture
def proxy(tmp_path):
    need_real()
    (tmp_path / "pem").write_text(PEM)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "pem")
    with own_network(), contextlib.ExitStack() as stack:
        subprocess.run(["ip", "address", "add", ADDRESS, "dev", "lo"], check=True)
        plain, secure = (socketserver.ThreadingTCPServer(("", port), Echo) for port in (80, 443))
        secure.socket = tls.wrap_socket(secure.socket, server_side=True)
        for server in (plain, secure, socketserver.UDPServer((ADDRESS, 53), Resolver)):
            threading.Thread(target=stack.enter_context(server).serve_forever, args=[0.01]).start()
            stack.callback(server.shutdown)
        proxy = Proxy()
        stack.callback(proxy.processes.close)
        yield proxy


def test_a_password_is_required_and_does_not_reach_the_backend(proxy):
    annotations = nginx(auth_type="basic", auth_secret="users", auth_realm="a } # 100%")
    proxy.serve(ingress("a", rule("a.test"), annotations=annotations))
    assert proxy.get().getheader("WWW-Authenticate") == 'Basic realm="a } # 100%"'
    expected = {"ada:secret": 200, "$bob#:secret": 200, "ada:wrong": 401, "apache:secret": 401, "eve:secret": 401}
    responses = {login: proxy.get(Authorization=b"Basic " + base64.b64encode(login.encode())) for login in expected}
    assert {login: response.status for login, response in responses.items()} == expected
    assert "authorization" not in responses["ada:secret"].body.lower()


def test_source_ranges_apply_to_the_connection_and_not_to_headers(proxy):
    many = ", ".join(f"10.{number}.0.0/16" for number in range(100))
    annotations = nginx(whitelist_source_range=f"{many},127.0.1.7/24,::1", denylist_source_range="127.0.1.2")
    proxy.serve(ingress("a", defaultBackend=backend(), annotations=annotations))
    sources, forged = ("127.0.1.1", "127.0.1.2", "127.0.2.1"), {"X-Forwarded-For": "127.0.1.1"}
    assert [proxy.get(source=source, **forged).status for source in sources] == [200, 403, 403]


@pytest.mark.parametrize("is_regex", ["false", "true"])
def test_another_spelling_of_a_protected_path_does_not_reach_an_open_route(proxy, is_regex):
    annotations = nginx(auth_url="http://login.test/", use_regex=is_regex)
    protected = ingress("protected", rule("a.test", "/admin"), annotations=annotations)
    proxy.serve(protected, ingress("open", rule("a.test"), rule("a.test", "/admin/public"), rule("b.test")))
    expected = {
        403: ["/admin", "/admin/x", "//admin", "/%61dmin", "/admin%2Fx", "/%2Fadmin", "/" * 10_000 + "admin"],
        400: ["/./admin", "/x/../admin", "/x/%2e%2E/admin", "/admin/public/..", "/x/..;/admin", "//admin/%", "/%00"],
        200: ["/", "/admin/public", "/a%20b", "/.well-known/x", "/x?/../%"],
    }
    for status, paths in expected.items():
        assert [path for path in paths if proxy.get(path).status != status] == []
    assert proxy.get("/x/../admin", "b.test").status == 200


@pytest.mark.parametrize(
    ("path", "target", "sent", "received"),
    [
        ("/app", "/", "/app/x?q=1", "/?q=1"),
        ("/app(/|$)(.*)", "/$2", "/APP/a%20b?q=1", "/a%20b?q=1"),
        ("/app(/|$)(.*)", "/$2", "/app", "/"),
        (r"/(?!api)v(\d{1,2})(/.*)", "$2/%41'$1", "/v12/x", "/x/%41'12"),
    ],
)
def test_rewrites(proxy, path, target, sent, received):
    proxy.serve(ingress("a", rule("a.test", path), annotations=nginx(rewrite_target=target)))
    assert json.loads(proxy.get(sent).body)["path"] == received
    assert proxy.get("/other").status == 404


def test_bad_patterns_affect_no_other_route(proxy):
    patterns = [
        "/(",
        "/(a+)+$",
        '/x }\n  http-request deny # "${HOME}" \'',
        "/\0",
        "/" + "y" * (MAX_PATH_BYTES - 1),
        "/o+k",
    ]
    proxy.serve(ingress("a", *(rule("a.test", path) for path in patterns), annotations=nginx(use_regex="true")))
    assert list(proxy.processes.rejected) == ["/("]
    assert [proxy.get(path).status for path in ("/oook", "/" + "a" * 100 + "!", "/")] == [200, 404, 404]


def test_a_protected_path_that_cannot_be_matched_does_not_reach_an_open_route(proxy):
    cases = {  # the pattern, a request that it may cover, and the status of /public
        "invalid": ("/admin(/|$)(.*", "/Admin/x", 200),
        "optional": ("/admins?[", "/admin", 200),
        "alternative": ("/admin|/private(", "/private", 403),
        "comment": ("/admin(?x)#", "/admin", 200),
        "costly": ("/((a+)+$|a*!)", "/" + "a" * 100 + "!", 200),
        "costly-decoded": ("/((a+)+$|a*!)", "/" + "%61" * 100 + "!", 200),
        "costly-unanchored": ("/x|((a+)+$|a*!)", "/b/" + "a" * 100 + "!", 200),
        "deep": ("/(a|b)*c", "/" + "ab" * 10_000 + "c", 200),
        "long": ("/" + "y" * MAX_PATH_BYTES, "/" + "y" * MAX_PATH_BYTES, 200),
    }
    annotations = nginx(use_regex="true", allowlist_source_range="10.0.0.0/8")
    protected = ingress("a", *(rule(host, case[0]) for host, case in cases.items()), annotations=annotations)
    proxy.serve(protected, ingress("open", rule("")))
    for host, (_, path, status) in cases.items():
        assert [proxy.get(sent, host).status for sent in (path, "/public" * 1000)] == [403, status], host
        assert proxy.get(path, "other").status == 200


def test_paths_mean_what_they_mean_in_ingress_nginx(proxy):
    login, own_type = nginx(auth_type="basic", auth_secret="users"), "ImplementationSpecific"
    challenge = "/.well-known/acme-challenge/token"
    proxy.serve(
        ingress("same", rule("plain"), annotations=nginx(rewrite_target="/")),
        ingress("regex", rule("regex", "/.*", own_type), annotations=nginx(use_regex="true")),
        ingress("login", rule("plain", "/a+b", own_type), rule("regex", "/a+b", own_type), annotations=login),
        ingress("root", rule("root", "/app"), annotations=nginx(app_root="/app")),
        ingress("acme", rule("acme"), rule("acme", challenge), annotations=login | nginx(force_ssl_redirect="true")),
    )
    assert json.loads(proxy.get("/site.css", "plain").body)["path"] == "/site.css"
    expected = {
        ("/a+b.php", "plain"): 401,
        ("/aab", "plain"): 200,
        ("/aab", "regex"): 401,
        ("/", "root"): 302,
        (challenge, "acme"): 200,
        (f"{challenge}2", "acme"): 308,
        (f"{challenge}/../../..", "acme"): 400,
    }
    assert {sent: proxy.get(*sent).status for sent in expected} == expected


def test_redirects(proxy):
    cases = {
        "moved": (nginx(permanent_redirect="https://b.test/%41$request_uri"), 301, "https://b.test/%41/?q"),
        "found": (nginx(temporal_redirect="http://b.test/%[src]#x"), 302, "http://b.test/%[src]#x"),
        "root": (nginx(app_root="/app"), 302, "/app"),
        "forced": (nginx(force_ssl_redirect="true"), 308, "https://forced/?q"),
        "tls": (nginx(ssl_redirect="true"), 308, "https://tls/?q"),
        "plain": (nginx(ssl_redirect="true"), 200, None),
    }
    tls = [{"hosts": ["tls"]}]
    proxy.serve(*(ingress(host, rule(host), annotations=case[0], tls=tls) for host, case in cases.items()))
    for host, (_, status, location) in cases.items():
        response = proxy.get("/?q", host)
        assert (response.status, response.getheader("Location")) == (status, location)
    assert proxy.get("/app", "root").status == 200


def test_external_names_are_resolved_and_cannot_name_the_nodes_loopback(proxy):
    expected = {"outside.test": 200, ADDRESS: 200, "loopback.test": 403, "unknown.test": 503}
    proxy.serve(ingress("a", *(rule(name, to=backend(name)) for name in expected)))
    assert {name: proxy.get(host=name).status for name in expected} == expected


def test_https_backend(proxy):
    proxy.serve(ingress("a", rule("a.test", to=backend(number=443)), annotations=nginx(backend_protocol="https")))
    assert proxy.get().status == 200


def test_grpc_streams_and_statuses_pass_with_and_without_tls(proxy, tmp_path):
    proxy.serve(
        *(
            ingress(
                name, rule("a.localhost", f"/{name}", to=backend(number=port)), annotations=nginx(backend_protocol=name)
            )
            for name, port in (("grpc", 81), ("grpcs", 444))
        )
    )
    (tmp_path / "ca").write_bytes(base64.b64decode(CA["data"]["tls.crt"]))
    targets = [f"{ADDRESS}:{proxy.processes.ports[name]}" for name in ("http", "https")]
    output = subprocess.check_output([sys.executable, "-P", GRPC_PROGRAM, *targets], cwd=tmp_path, text=True)
    assert output.splitlines() == ["[1, 1000000, 0] NOT_FOUND no more"] * 4


def test_32_kb_of_headers_pass(proxy):
    proxy.serve(ingress("a", rule("a.test")))
    headers = {f"x-part-{number}": "x" * 8192 for number in range(4)}
    assert headers.items() <= json.loads(proxy.get(**headers).body)["headers"].items()


@pytest.mark.parametrize("seed", range(3))
def test_routing_agrees_with_a_model(proxy, seed):
    longest = "/" + "a" * (MAX_PATH_BYTES - 1)
    paths = ["/", "/a", "/a/b", "/ab", "/A", "/%61", longest[:-1], longest]
    hosts = ["", "*.test", "a.test", "*.a.test", "b.a.test"]
    rules = random.Random(seed).sample(list(itertools.product(hosts, paths, ["Exact", "Prefix"])), 30)
    urls = {entry: f"http://rule/{number}" for number, entry in enumerate(rules)}
    proxy.serve(*(ingress(url, rule(*entry), annotations=nginx(temporal_redirect=url)) for entry, url in urls.items()))

    def model(host, path):
        elements = path.split("/")
        prefixes = [("/".join(elements[:count]) or "/", "Prefix") for count in range(len(elements), 0, -1)]
        candidates = itertools.product([host, "*." + host.partition(".")[2], ""], [(path, "Exact"), *prefixes])
        return next(filter(None, (urls.get((name, *rest)) for name, rest in candidates)), None)

    for host, path, suffix in itertools.product(
        ["test", "a.test", "c.test", "b.a.test", "c.a.test"], paths, ["", "/", "b", "/b"]
    ):
        assert proxy.get(path + suffix, host).getheader("Location") == model(host, path + suffix), (host, path, suffix)


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 10))])
def test_a_full_table_with_patterns_and_access_rules_agrees_with_a_model(proxy, seed):
    chance = random.Random(seed)
    hosts = [".".join(["h" * 63] * 3 + [f"{number:061}"]) for number in range(40)]  # of the maximum length
    paths = ["/" + "/".join(words) for size in (1, 2, 3) for words in itertools.product(["a", "ab", "b+"], repeat=size)]
    ingresses, rules = [], []
    for number, (host, path) in enumerate(chance.sample(list(itertools.product(hosts, paths)), 1400)):
        is_regex, is_denied, name = chance.random() < 0.3, chance.random() < 0.3 and number < 1000, f"{number:04}"
        annotations = nginx(temporal_redirect=f"http://rule/{name}", use_regex=str(is_regex))
        annotations |= nginx(denylist_source_range="127.0.0.1") if is_denied else {}
        ingresses.append(ingress(name, rule(host, path), annotations=annotations))
        pattern = f"(?i){path}" if is_regex else f"{re.escape(path)}(/|$)"
        rules.append((-len(path), name, host, pattern, 403 if is_denied else f"http://rule/{name}"))
    proxy.serve(*ingresses)
    served = sorted(entry for entry in rules if not proxy.warnings[f"shop/{entry[1]}"])
    assert 1000 < len(served) < len(rules)
    for _ in range(300):
        host = chance.choice(hosts)
        path = "/" + "/".join(chance.choices(["a", "A", "ab", "bb", "b+", "a" * 5000], k=chance.randint(1, 4)))
        results = (result for *_, name, pattern, result in served if name == host and re.match(pattern, path))
        response = proxy.get(path, host)
        assert (response.getheader("Location") or response.status) == next(results, 404), (host, path)


def numbered(number):
    return ingress("a", rule("a.test"), rule(f"{number}.test"))


@pytest.mark.parametrize("changes", [10, pytest.param(100, marks=pytest.mark.long)])
def test_no_request_fails_while_the_routes_change(proxy, changes):
    is_done = threading.Event()

    def send_requests():
        statuses = set()
        with contextlib.closing(proxy.connect()) as connection:
            while not (is_done.is_set() and statuses):
                statuses.add(request(connection).status)
        return statuses

    proxy.serve(numbered("first"))
    with ThreadPoolExecutor() as pool:
        clients = [pool.submit(send_requests) for _ in range(4)]
        try:
            for number in range(changes):
                eventually(lambda number=number: proxy.serve(numbered(number)), "the change is accepted")
                eventually(lambda number=number: proxy.get(host=f"{number}.test").status == 200, "it is served")
        finally:
            is_done.set()
        assert [client.result() for client in clients] == [{200}] * 4


def test_changes_wait_for_idle_connections_rather_than_close_them(proxy):
    with contextlib.ExitStack() as stack:

        def connect_to_process(number):
            connection = proxy.connect()
            if request(connection, host=f"{number}.test").status != 200:  # the previous process accepted it
                return connection.close()
            return stack.enter_context(contextlib.closing(connection))

        connections = []
        for number in range(MAX_DRAINING_PROCESSES + 1):
            assert proxy.serve(numbered(number))
            connections.append(eventually(lambda number=number: connect_to_process(number), "a connection"))
        assert not proxy.serve(numbered("last"))
        proxy.clock.advance(MIN_DRAINING_S)
        assert proxy.serve(numbered("last"))
        assert {request(connection).status for connection in connections[1:]} == {200}
