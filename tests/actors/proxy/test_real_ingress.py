"""Ingresses from the controller's merge to a real HAProxy, in a network namespace without a cluster."""

import base64
import collections
import contextlib
import itertools
import json
import os
import random
import re
import select
import signal
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from kubus.actors.proxy.ingress.processes import MAX_DRAINING_PROCESSES, MIN_DRAINING_S
from kubus.api.objects.ingress import MAX_PATH_BYTES
from tests.actors.controller_manager.ingresses import backend, ingress, nginx, rule
from tests.actors.proxy.real_ingress import ADDRESS, CA, request
from tests.actors.proxy.real_ingress import proxy as proxy
from tests.support.polling import eventually

pytestmark = pytest.mark.real

# gRPC opens sockets in threads that it shares within a process, and those may be in another network namespace.
GRPC_PROGRAM = Path(__file__).with_name("grpc_calls.py")


def test_a_password_is_required_and_does_not_reach_the_backend(proxy):
    annotations = nginx(auth_type="basic", auth_secret="users", auth_realm="a } # 100%")
    proxy.serve(ingress("a", rule("a.test"), annotations=annotations))
    assert proxy.get().getheader("WWW-Authenticate") == 'Basic realm="a } # 100%"'
    expected = {"ada:secret": 200, "$bob#:secret": 200, "ada:wrong": 401, "apache:secret": 401, "eve:secret": 401}
    responses = {login: proxy.get(Authorization=b"Basic " + base64.b64encode(login.encode())) for login in expected}
    assert {login: response.status for login, response in responses.items()} == expected
    assert "authorization" not in responses["ada:secret"].body.lower()


def test_a_host_with_tls_takes_no_password_over_http(proxy):
    proxy.serve(ingress("a", rule("a.test"), annotations=LOGIN, tls=[{"hosts": ["a.test"]}]))
    for response in (proxy.get(), proxy.get(**ADA)):
        assert (response.status, response.getheader("Location")) == (308, "https://a.test/")
    with contextlib.closing(proxy.connect(server_name="a.test")) as connection:
        assert request(connection, **ADA).status == 200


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
    proxy.serve(protected, ingress("open", rule(""), *(rule(host) for host in cases)))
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


LOGIN = nginx(auth_type="basic", auth_secret="users")
ADA = {"Authorization": b"Basic " + base64.b64encode(b"ada:secret")}


@pytest.mark.parametrize("is_regex", ["false", "true"])
def test_more_specific_public_paths_stay_open_without_a_warning(proxy, is_regex):
    own_type, challenge = "ImplementationSpecific", "/.well-known/acme-challenge/token"
    proxy.serve(
        ingress("site", rule("a.test"), rule("*.test"), rule(""), annotations=LOGIN | nginx(use_regex=is_regex)),
        ingress("public", rule("a.test", "/public"), rule("a.test", "/robots.txt", "Exact"), rule("b.test")),
        ingress("solver", rule("a.test", challenge, own_type), annotations=nginx(whitelist_source_range="0.0.0.0/0")),
        ingress("site2", rule("c.test", "/?(.*)", own_type), annotations=LOGIN | nginx(rewrite_target="/$1")),
        ingress("hooks", rule("c.test", "/(hooks|health)/.*", own_type), annotations=nginx(use_regex="true")),
    )
    expected = {
        200: [("/public/a%20b",), ("/robots.txt",), (challenge,), ("/", "b.test"), ("/health/x", "c.test")],
        401: [("/",), ("/publicity",), ("/robots.txt/x",), ("/", "d.test"), ("/", "other"), ("/x", "c.test")],
    }
    for status, requests in expected.items():
        assert [sent for sent in requests if proxy.get(*sent).status != status] == []
    assert [proxy.warnings[f"shop/{name}"] for name in ("public", "solver", "hooks")] == [[], [], []]


def test_an_exact_public_path_stays_open_beside_the_same_protected_prefix(proxy):
    proxy.serve(ingress("site", rule("a.test"), annotations=LOGIN), ingress("home", rule("a.test", "/", "Exact")))
    assert [proxy.get(path).status for path in ("/", "/x")] == [200, 401]


def test_a_catch_all_that_wins_is_checked_with_the_rules_of_the_protected_path(proxy):
    catch_all = ingress("all", rule("a.test", "/()(.*)"), annotations=nginx(rewrite_target="/all/$2"))
    secure = ingress("secure", rule("a.test", "/pay"), annotations=LOGIN | nginx(force_ssl_redirect="true"))
    proxy.serve(catch_all, secure, ingress("admin", rule("a.test", "/admin"), annotations=LOGIN))
    assert [proxy.get(path).status for path in ("/x", "/admin/x", "/ADMIN", "/pay")] == [200, 401, 401, 308]
    received = json.loads(proxy.get("/admin/x", **ADA).body)
    assert received["path"] == "/all/admin/x" and "authorization" not in received["headers"]
    assert "must also pass the access rules that Ingress shop/admin sets" in proxy.warnings["shop/all"][0]


def test_other_forms_of_a_request_do_not_avoid_protection(proxy):
    proxy.serve(ingress("admin", rule("a.test", "/admin"), annotations=LOGIN), ingress("all", rule("a.test"), rule("")))

    def status(target, *hosts):
        head = f"GET {target} HTTP/1.1\r\n" + "".join(f"Host: {host}\r\n" for host in hosts)
        with socket.create_connection((ADDRESS, proxy.processes.ports["http"]), 60) as connection:
            connection.sendall(f"{head}\r\n".encode())
            return int(connection.makefile().readline().split()[1])

    assert status("http://a.test/x", "a.test") == 200
    for sent in (
        ("http://a.test/admin", "a.test"),
        ("http://a.test/admin", "b.test"),
        ("http://a.test/admin",),
        ("/admin", "b.test", "a.test"),
        ("/admin", "A.Test.:80"),
        ("/admin#x", "a.test"),
        ("admin/x", "a.test"),
    ):
        assert status(*sent) in (400, 401), sent


def test_forwarding_headers_of_the_client_do_not_reach_the_backend(proxy):
    proxy.serve(ingress("a", rule("a.test")))
    names = (
        "Forwarded X-Forwarded-For X-Forwarded-Host X-Forwarded-Proto X-Forwarded-Port X-Forwarded-Scheme X-Scheme "
        "X-Forwarded-Prefix X-Forwarded-Ssl X-Forwarded-Client-Cert X-Real-IP X-Original-Forwarded-For X-Original-URI "
        "X-Original-URL X-Rewrite-URL True-Client-IP ssl-client-verify ssl-client-subject-dn Proxy X_Forwarded_For"
    )
    received = json.loads(proxy.get(**dict.fromkeys(names.split(), "forged"), **{"X-Request-ID": "1"}).body)["headers"]
    assert received == {
        "host": "a.test",
        "accept-encoding": "identity",
        "connection": "close",
        "x-request-id": "1",
        "x-forwarded-host": "a.test",
        **dict.fromkeys(["x-forwarded-for", "x-real-ip"], "127.0.0.1"),
        **dict.fromkeys(["x-forwarded-proto", "x-forwarded-scheme", "x-scheme"], "http"),
    }


def test_a_rewrite_to_a_url_redirects(proxy):
    proxy.serve(ingress("a", rule("a.test", "/old/(.+)"), annotations=nginx(rewrite_target="https://b.test/$1")))
    response = proxy.get("/old/a%20b?q=1")
    assert (response.status, response.getheader("Location")) == (302, "https://b.test/a%20b?q=1")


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
        ),
        ingress("p", rule("a.localhost", to=backend(number=444)), annotations=nginx(ssl_passthrough="true")),
    )
    (tmp_path / "ca").write_bytes(base64.b64decode(CA["data"]["tls.crt"]))
    targets = [f"{ADDRESS}:{proxy.processes.ports[name]}" for name in ("http", "https")]
    output = subprocess.check_output([sys.executable, "-P", GRPC_PROGRAM, *targets], cwd=tmp_path, text=True)
    assert output.splitlines() == ["[1, 1000000, 0] NOT_FOUND no more"] * 6


def test_passthrough_reaches_a_backend_without_http2_and_keeps_the_access_rules(proxy):
    passthrough = ingress("a", rule("a.test", to=backend(number=443)), annotations=nginx(ssl_passthrough="true"))
    proxy.serve(passthrough, ingress("b", rule("a.test", "/admin"), annotations=nginx(auth_url="http://login.test/")))
    with contextlib.closing(proxy.connect(server_name="a.test")) as connection:
        assert request(connection, **{"Content-Type": "application/grpc-web+proto"}).status == 200
        assert [request(connection, path).status for path in ("/", "/", "/admin")] == [200, 200, 403]


def test_every_response_has_one_server_and_one_date(proxy):
    proxy.serve(ingress("a", rule("a.test")))
    for path, host, server in (("/bare", "a.test", "kubus"), ("/", "unknown", "kubus"), ("/", "a.test", "BaseHTTP")):
        headers = proxy.get(path, host).headers
        assert [value.split("/")[0] for value in headers.get_all("Server")] == [server]
        assert [value[-3:] for value in headers.get_all("Date")] == ["GMT"]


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


_Rule = collections.namedtuple("_Rule", "name host path pattern is_regex is_denied")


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
        rules.append(_Rule(name, host, path, pattern, is_regex, is_denied))
    proxy.serve(*ingresses)
    served = [
        entry for entry in rules if not any("not served" in text for text in proxy.warnings[f"shop/{entry.name}"])
    ]
    served.sort(key=lambda entry: (len(entry.path), entry.path), reverse=True)
    assert 1000 < len(served) < len(rules)
    compared = 0
    for _ in range(300):
        host = chance.choice(hosts)
        path = "/" + "/".join(chance.choices(["a", "A", "ab", "bb", "b+", "a" * 5000], k=chance.randint(1, 4)))
        winner = next((entry for entry in served if entry.host == host and re.match(entry.pattern, path)), None)
        expected = {404 if winner is None else 403 if winner.is_denied else f"http://rule/{winner.name}"}
        covers = (
            f"(?i){entry.path}|{re.escape(entry.path)}" for entry in rules if entry.host == host and entry.is_denied
        )
        # As a regular expression, the path b+ does not match itself, so the request can count as unmatched.
        if (
            winner is None
            or (not winner.is_regex and "+" in winner.path)
            or any(re.match(pattern, path) for pattern in covers)
        ):
            expected.add(403)  # test_real_ingress_protection.py checks which of these are refused
        compared += len(expected) == 1
        response = proxy.get(path, host)
        assert (response.getheader("Location") or response.status) in expected, (host, path)
    assert compared > 50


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


def test_paused_haproxy_is_replaced_but_a_responding_one_is_not(proxy):
    assert proxy.serve()
    active = proxy.processes._active
    for _ in range(10):
        assert select.select([active.health_connection], [], [], 60)[0]
        proxy.clock.advance(30)
        assert proxy.processes.reap() == []
    active.popen.send_signal(signal.SIGSTOP)
    os.waitpid(active.popen.pid, os.WUNTRACED)
    problems = []
    for _ in range(10):
        proxy.clock.advance(30)
        problems += proxy.processes.reap()
    assert problems == ["HAProxy does not respond and is restarted."]
    assert proxy.serve() and proxy.get().status == 404
