"""Generated Ingresses and requests, through a real HAProxy, against a model of ingress-nginx.

`KUBUS_INGRESS_SEEDS=FIRST:END` selects other seeds. The shares of requests that must arrive need at least 16 of them.
"""

import base64
import collections
import contextlib
import os
import random

import pytest

from tests.actors.controller_manager.ingresses import backend, ingress, nginx, rule
from tests.actors.proxy.nginx_model import IngressNginx, Outcome, Request
from tests.actors.proxy.real_ingress import proxy as proxy
from tests.actors.proxy.real_ingress import request as send

pytestmark = pytest.mark.real

SEEDS = range(*map(int, os.environ.get("KUBUS_INGRESS_SEEDS", "0:16").split(":")))
SITES_PER_SEED = 6  # groups of Ingresses with hosts of their own, which share the rules without a host
REQUESTS_PER_SITE = 16
INSIDER, OUTSIDER = "127.0.1.1", "127.0.2.1"
USERS_BY_SECRET = {"users": ("ada", "$bob#"), "bob": ("$bob#",)}
CHALLENGE = "/.well-known/acme-challenge/token"
PATHS = ["/", "/", "/", "/admin", "/admin", "/admin/", "/Admin", "/adm", "/admin/public", "/admin/public/", CHALLENGE]
PATTERNS = ["/?(.*)", "/(.*)", "/admin(/|$)(.*)", "/admin/pub.*", "/(admin|api)/x", "/a.min", r"/.*\.php", "/%61dmin/x"]
TARGETS = [
    *PATHS,
    "/admin/x",
    "/admin/public/x",
    "/admin.php",
    "/administrator",
    "/api/x",
    "/other",
    "/admin/public.php",
]
PASSWORD = nginx(auth_type="basic", auth_secret="users")
OFFICE = nginx(allowlist_source_range="127.0.1.0/24")
ENFORCED = [
    PASSWORD,
    OFFICE,
    nginx(auth_type="basic", auth_secret="bob"),
    nginx(whitelist_source_range=INSIDER),
    nginx(denylist_source_range=OUTSIDER),
    PASSWORD | OFFICE,
    PASSWORD | OFFICE | nginx(satisfy="any"),
]
UNENFORCEABLE = [
    nginx(auth_type="basic", auth_secret="missing"),
    nginx(auth_type="oauth"),
    nginx(auth_url="http://login.test/"),
    nginx(auth_tls_secret="shop/good"),
    nginx(server_snippet="allow 10.0.0.1; deny all;"),
    nginx(configuration_snippet="return 403;"),
]


def generate_annotations(chance, site):
    annotations = dict(chance.choices([{}, chance.choice(ENFORCED), chance.choice(UNENFORCEABLE)], [50, 42, 8])[0])
    for probability, more in (
        (0.15, nginx(use_regex="true")),
        (0.12, nginx(rewrite_target=chance.choice(["/", "/$1", "/admin"]))),
        (0.08, nginx(canary="true")),
        (0.08, nginx(server_alias=chance.choice([f"alias.{site}"] * 5 + [f"*.b.{site}"]))),
        (0.05, nginx(from_to_www_redirect="maybe")),
        (0.2, nginx(limit_rps="5", limit_whitelist=INSIDER)),
    ):
        if chance.random() < probability:
            annotations |= more
    return annotations


def generate_rule(chance, host):
    if chance.random() < 0.04:
        return {"host": host}
    target = chance.choices([backend(), backend("missing"), {"resource": {"kind": "Bucket"}}], [94, 4, 2])[0]
    if chance.random() < 0.2:
        return rule(host, chance.choice(PATTERNS), "ImplementationSpecific", target)
    return rule(
        host, chance.choice(PATHS), chance.choice(["Prefix", "Prefix", "Exact", "ImplementationSpecific"]), target
    )


def generate_ingress(chance, name, site, hosts):
    rules = [generate_rule(chance, chance.choice(hosts)) for _ in range(chance.randint(1, 2))] if hosts else []
    spec = {"defaultBackend": backend()} if not rules or chance.random() < 0.15 else {}
    annotations = generate_annotations(chance, site)
    generated = ingress(name, *rules, year=chance.randint(2020, 2023), annotations=annotations, **spec)
    if "auth-secret" not in str(annotations) and chance.random() < 0.15:
        generated["metadata"]["namespace"] = "office"
    return generated


def generate_request(chance, site):
    names = ["a"] * 10 + ["A", "b", "b", "alias", "c.b", "c~d"]
    host = f"{chance.choice(names)}.{site}" + chance.choice([""] * 8 + [".", ":80"])
    path = chance.choice(TARGETS)
    if chance.random() < 0.3:
        path = chance.choice(
            [
                path.upper(),
                "/" + path,
                path.replace("a", "%61", 1),
                path.replace("p", "%70", 1),
                "/" + path[1:].replace("/", chance.choice(["%2F", "//"])),
                "/admin/public/../.." + path,
                f"{CHALLENGE}/%2e%2e/%2e%2e/%2e%2e{path}",
                path + "?/admin/public",
            ]
        )
    source, user = chance.choice([(OUTSIDER, None)] * 3 + [(INSIDER, None), (OUTSIDER, "ada"), (INSIDER, "$bob#")])
    return Request(host, path, source, user, chance.choice([None] * 18 + [f"a.{site}", "other.test"]))


def generate(seed):
    chance, ingresses, requests = random.Random(seed), [], []
    for site in (f"site{number}.test" for number in range(SITES_PER_SEED)):
        hosts = [f"a.{site}"] * 4 + [f"*.{site}"]
        ingresses += [generate_ingress(chance, f"{n}.{site}", site, hosts) for n in range(chance.randint(2, 5))]
        requests += [generate_request(chance, site) for _ in range(REQUESTS_PER_SITE)]
    for number in range(chance.randint(0, 2)):
        ingresses.append(generate_ingress(chance, f"any{number}", "site0.test", chance.choice([[""], [""], []])))
    return ingresses, requests


def reaches_backend(proxy, request):
    headers = {"X-Forwarded-For": INSIDER, "X-Real-IP": INSIDER}
    if request.user:
        headers["Authorization"] = b"Basic " + base64.b64encode(f"{request.user}:secret".encode())
    with contextlib.closing(proxy.connect(request.source, request.server_name)) as connection:
        return send(connection, request.target, request.host, **headers).status == 200


def test_no_protected_request_reaches_a_backend_and_enough_others_do(proxy):
    sent, arrived, leaks = collections.Counter(), collections.Counter(), []
    for seed in SEEDS:
        ingresses, requests = generate(seed)
        model = IngressNginx(ingresses, USERS_BY_SECRET)
        proxy.replace(*ingresses)
        for request in requests:
            outcome, has_arrived = model.outcome(request), reaches_backend(proxy, request)
            sent[outcome] += 1
            arrived[outcome] += has_arrived
            if outcome is Outcome.PROTECTED and has_arrived:
                leaks.append((seed, request))
    print({outcome.name: f"{arrived[outcome]} of {sent[outcome]}" for outcome in Outcome})
    assert not leaks, f"{len(leaks)} protected requests arrived; seeds and requests: {leaks[:5]}"
    assert min(sent[outcome] for outcome in Outcome) > 0.05 * sent.total()
    # The generated rules conflict often. Kubus refuses the other requests because a second rule could cover them or
    # because their paths have dot elements, or it finds no route because it does not decode paths for routing.
    assert arrived[Outcome.OPEN] > 0.5 * sent[Outcome.OPEN]
    assert arrived[Outcome.AUTHORIZED] > 0.45 * sent[Outcome.AUTHORIZED]
