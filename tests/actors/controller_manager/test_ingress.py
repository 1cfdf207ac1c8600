"""The routing table and the certificates of the built-in Ingress controller."""

import base64
import datetime
from typing import Any

import pytest
from cryptography import x509
from cryptography.x509.verification import PolicyBuilder, Store, VerificationError

from kubus.actors.controller_manager.ingress import certificates
from kubus.actors.controller_manager.ingress.controller import CONTROLLER_NAME, served_ingresses
from kubus.actors.controller_manager.ingress.routing import MergedIngresses, ObjectLookups, merge_ingresses
from kubus.actors.proxy.ingress.haproxy_config import render_certificate_list, render_config
from kubus.api.objects.ingress import (
    CLASS_ANNOTATION,
    AccessRules,
    Guard,
    HostRank,
    Route,
    RoutingTable,
    Scope,
    Specificity,
    decode_routing_table,
    encode_routing_table,
)
from tests.actors.controller_manager.ingresses import (
    CA,
    NOW,
    OTHER_CA,
    SECRETS,
    SERVICES,
    SLICE,
    WEB,
    backend,
    ingress,
    nginx,
    rule,
)

Object = dict[str, Any]


OFFICE = nginx(allowlist_source_range="10.0.0.0/8")


def merge(*ingresses: Object) -> MergedIngresses:
    return merge_ingresses(ingresses, ObjectLookups(SERVICES.get, lambda key: [SLICE], SECRETS.get))


def test_routes_are_ordered_by_host_then_path_length_then_path_type():
    rules = [
        rule(""),
        rule("*.test", "/long/path"),
        rule("a.test"),
        rule("a.test", "/x/"),
        rule("a.test", "/x", "Exact"),
    ]
    assert [(route.host, route.path, route.is_exact) for route in merge(ingress("a", *rules)).routes] == [
        ("a.test", "/x", True),
        ("a.test", "/x", False),
        ("a.test", "", False),
        ("*.test", "/long/path", False),
        ("", "", False),
    ]


def test_default_backend_applies_to_the_hosts_of_its_ingress_after_all_rules():
    with_default = ingress("a", rule("a.test", "/x"), defaultBackend=backend("headless"), year=2020)
    routes = merge(with_default, ingress("b", rule("a.test")), ingress("c", defaultBackend=backend())).routes
    assert routes[1:] == [
        Route("a.test", "", False, WEB),
        Route("a.test", "", False, (("10.244.0.5", 8080),)),
        Route("", "", False, WEB),
    ]


def test_older_ingress_wins_a_conflict():
    merged = merge(ingress("a", rule("a.test", to=backend("headless"))), ingress("b", rule("a.test"), year=2020))
    assert merged.routes == [Route("a.test", "", False, WEB)]
    assert merged.warnings["shop/a"] == ["the path / of host a.test is ignored, because Ingress shop/b defines it"]


@pytest.mark.parametrize(
    ("to", "reason"),
    [
        (backend("missing"), "Service shop/missing does not exist"),
        (backend("external"), "no DNS Service"),
        (backend(name="web", number=53), "no TCP port 53"),
        ({"resource": {"kind": "Bucket", "name": "b"}}, "resource backends"),
    ],
)
def test_unusable_backend_gets_a_warning_and_no_addresses(to: Object, reason: str):
    merged = merge(ingress("a", rule("a.test", to=to)))
    assert merged.routes[0].addresses == () and reason in merged.warnings["shop/a"][0]


@pytest.mark.parametrize(
    "annotations",
    [
        nginx(proxy_body_size="8m"),
        nginx(enable_global_auth="false"),
        nginx(configuration_snippet='more_set_headers "X-Frame-Options: DENY";'),
        nginx(server_snippet="# no deny\nproxy_set_header Upgrade $http_upgrade;\nproxy_read_timeout 60;"),
        nginx(limit_whitelist="10.0.0.0/8"),
        nginx(server_alias="b.test"),
        {"traefik.ingress.kubernetes.io/router.entrypoints": "web"},
        {"alb.ingress.kubernetes.io/scheme": "internet-facing"},
        nginx(backend_protocol="FCGI"),
        nginx(use_regex="yes"),
    ],
)
def test_annotations_that_are_not_applied_get_a_warning(annotations: Object):
    merged = merge(ingress("a", rule("a.test"), annotations=annotations | {"example.org/author": "a"}))
    (warning,), (name,) = merged.warnings["shop/a"], annotations
    assert "no effect" in warning and name in warning and "example.org" not in warning
    assert merged.routes == [Route("a.test", "", False, WEB)]


@pytest.mark.parametrize(
    "annotations",
    [
        nginx(auth_type="basic"),
        {"traefik.ingress.kubernetes.io/router.entrypoints": "intranet"},
        nginx(auth_secret="users"),
        nginx(auth_type="digest", auth_secret="users"),
        *(nginx(auth_type="basic", auth_secret=name) for name in ("missing", "apache", "good", "office/users")),
        nginx(auth_url="http://login.test/"),
        nginx(auth_tls_secret="shop/good"),
        nginx(allowlist_source_range="10.0.0.0/8,office"),
        nginx(allowlist_source_range=""),
        nginx(server_snippet="allow 10.0.0.1; deny all;"),
        {"ingress.kubernetes.io/whitelist-source-range": "10.0.0.0/8"},
        {"traefik.ingress.kubernetes.io/router.middlewares": "shop-login@kubernetescrd"},
        {"alb.ingress.kubernetes.io/inbound-cidrs": "10.0.0.0/8"},
        {"haproxy.org/allow-list": "10.0.0.0/8"},
        {"nginx.org/basic-auth-secret": "users"},
        {"nginx.org/path-regex": "case_sensitive"},
        {"konghq.com/methods": "GET"},
        {"alb.ingress.kubernetes.io/scheme": "internal"},
        {"k8s.apisix.apache.org/blocklist-source-range": "10.0.0.0/8"},
        {"nginx.ingress.kubernets.io/auth-type": "basic"},
        nginx(auth_type="basic", auth_secret="users", auth_secret_type="map"),
        nginx(auth_tls_secret="none"),
        nginx(an_unknown_name="x"),
        nginx(enable_modsecurity="true"),
        nginx(ssl_passthrough="maybe"),
        nginx(rewrite_target="/$host"),
        nginx(permanent_redirect="https://a.test/\r\nSet-Cookie: x"),
        nginx(configuration_snippet="if ($http_x_key != 1) { rewrite ^ /login; }"),
        nginx(configuration_snippet="add_header A b#c; access_by_lua_file check.lua;"),
        nginx(configuration_snippet='proxy_set_header X-User "";'),
    ],
)
def test_access_rules_that_cannot_be_enforced_refuse_all_requests(annotations: Object):
    merged = merge(ingress("a", rule("a.test", "/x"), defaultBackend=backend(), annotations=annotations))
    assert [route.options.access.refuses_all for route in merged.routes] == [True, True]
    assert [guard.access.refuses_all for guard in merged.guards] == [True]
    assert merged.warnings["shop/a"][0].startswith("all requests") and "refused" in merged.warnings["shop/a"][0]


@pytest.mark.parametrize(
    ("annotations", "protocol"),
    [
        (nginx(ssl_passthrough="true", force_ssl_redirect="true"), "HTTPS"),  # as Argo CD documents it
        (nginx(ssl_passthrough="true", backend_protocol="HTTPS"), "HTTPS"),
        (nginx(ssl_passthrough="true", backend_protocol="GRPC"), "GRPCS"),
        ({"haproxy.org/ssl-passthrough": "true"}, "HTTPS"),
        (nginx(ssl_passthrough="false"), "HTTP"),
    ],
)
def test_passthrough_means_that_the_backend_speaks_tls(annotations: Object, protocol: str):
    merged = merge(ingress("a", rule("a.test"), annotations=annotations))
    assert merged.guards == [] and merged.routes[0].options.access is None
    assert merged.routes[0].options.protocol == protocol
    assert ("terminates TLS" in merged.warnings["shop/a"][0]) == (protocol != "HTTP")


@pytest.mark.parametrize(
    ("protected", "other", "cause"),
    [
        (rule("a.test", "/x"), rule("a.test", "/x"), "the path /x of host a.test"),
        (rule("a.test", "/x"), rule("*.test"), "the unmatched paths of host a.test"),
        (rule("a.test", "/x"), rule("a.test"), None),
        (rule("a.test", "/x"), rule("a.test", "/y"), None),
        (rule("a.test"), rule("a.test", "/x"), None),
        (rule("a.test"), rule(""), None),
        (rule(""), rule("a.test"), None),
    ],
)
def test_an_open_rule_that_another_ingress_protects_gets_a_warning(protected: Object, other: Object, cause: str | None):
    merged = merge(ingress("b", protected, annotations=OFFICE), ingress("a", other))
    assert [f"Ingress shop/b sets for {cause}," in text for text in merged.warnings["shop/a"]] == (
        [True] if cause else []
    )


def test_a_client_certificate_warns_every_ingress_of_its_host():
    solver = ingress("b", rule("a.test", "/.well-known/acme-challenge/token", "Exact"))
    merged = merge(ingress("a", rule("a.test"), annotations=nginx(auth_tls_secret="shop/good")), solver)
    assert "Ingress shop/a sets for all paths of host a.test" in merged.warnings["shop/b"][0]


def test_configured_classes_are_served_unless_another_controller_has_them():
    ingresses = [ingress("a", ingressClassName="nginx")]
    other = {"metadata": {"name": "nginx"}, "spec": {"controller": "k8s.io/ingress-nginx"}}
    assert served_ingresses(ingresses, [], ["nginx"]) == ingresses
    assert served_ingresses(ingresses, [other], ["nginx"]) == []


def test_oversized_protected_ingress_refuses_its_paths():
    rules = [rule("a.test", f"/{'x' * 4000}{number}") for number in range(200)]
    merged = merge(ingress("a", *rules, annotations=OFFICE), ingress("b", rule("a.test")))
    (guard,), (route,) = merged.guards, merged.routes
    assert guard.access.refuses_all and {scope.pattern for scope in guard.scopes} == {"/" + "x" * 63, ""}
    assert route.addresses == WEB


def test_no_route_serves_a_host_whose_guards_do_not_fit():
    huge = ingress("a", *(rule("a.test", f"/{number:060}") for number in range(6000)), annotations=OFFICE)
    merged = merge(huge, *(ingress(f"b{host}", rule(host)) for host in ("a.test", "*.test", "", "b.test")))
    assert [route.host for route in merged.routes] == ["b.test"] and "not served" in merged.warnings["shop/b"][0]
    assert decode_routing_table({"data": encode_routing_table(merged.table("pem"))}) == merged.table("pem")


@pytest.mark.parametrize(("namespace", "is_regex"), [("shop", True), ("office", False)])
def test_regular_expressions_spread_over_a_host_only_within_their_namespace(namespace: str, is_regex: bool):
    other = ingress("a", rule("a.test"), annotations=nginx(use_regex="true"))
    other["metadata"]["namespace"] = namespace
    assert merge(other, ingress("b", rule("a.test", "/a+", "ImplementationSpecific"))).routes[0].is_regex is is_regex


def test_older_canary_does_not_take_the_requests_of_its_main_ingress():
    canary = ingress("a", rule("a.test", to=backend("headless")), year=2020, annotations=nginx(canary="true"))
    assert merge(canary, ingress("b", rule("a.test"))).routes == [Route("a.test", "", False, WEB)]
    assert merge(canary).routes == [] and merge(canary).warnings["shop/a"] == ["a canary Ingress receives no requests"]


def test_oversized_ingress_does_not_displace_others():
    huge = ingress("a", *(rule("a.test", f"/{number}{'x' * 4000}") for number in range(200)))
    merged = merge(huge, ingress("b", rule("b.test")))
    assert [route.host for route in merged.routes] == ["b.test"] and "not served" in merged.warnings["shop/a"][0]


@pytest.mark.parametrize("secret", ["missing", "mismatched", "garbage"])
def test_invalid_tls_secret_is_left_out(secret: str):
    merged = merge(ingress("a", rule("a.test"), tls=[{"secretName": secret}]))
    assert merged.certificates == [] and f"instead of Secret shop/{secret}" in merged.warnings["shop/a"][0]


def test_only_different_secrets_for_one_host_conflict():
    secrets = {"a": "good", "b": "good", "c": "other"}
    merged = merge(
        *(ingress(name, rule("a.test", f"/{name}"), tls=[{"secretName": secrets[name]}]) for name in secrets)
    )
    assert [(each.secret, each.hosts) for each in merged.certificates] == [("shop/good", ("a.test",))]
    assert [key for key, warnings in merged.warnings.items() if warnings] == ["shop/c"]


@pytest.mark.parametrize(
    ("classes", "served"),
    [
        ({}, ["none", "named", "annotated"]),
        ({"kubus": CONTROLLER_NAME}, ["none", "named", "annotated"]),
        ({"nginx": "k8s.io/ingress-nginx"}, ["named", "annotated"]),
        ({"kubus": "example.org/other"}, []),
        ({"nginx": CONTROLLER_NAME}, ["none", "named", "annotated", "foreign"]),
    ],
)
def test_ingresses_without_a_class_are_left_to_other_controllers(classes: dict[str, str], served: list[str]):
    ingresses = [
        ingress("none"),
        ingress("named", ingressClassName="kubus"),
        ingress("annotated", annotations={CLASS_ANNOTATION: "kubus"}),
        ingress("foreign", ingressClassName="nginx"),
    ]
    listed = [{"metadata": {"name": name}, "spec": {"controller": value}} for name, value in classes.items()]
    assert [each["metadata"]["name"] for each in served_ingresses(ingresses, listed)] == served


def test_own_default_class_serves_ingresses_without_a_class_beside_another_controller():
    default = {"name": "web", "annotations": {"ingressclass.kubernetes.io/is-default-class": "true"}}
    classes = [
        {"metadata": default, "spec": {"controller": CONTROLLER_NAME}},
        {"metadata": {"name": "nginx"}, "spec": {"controller": "k8s.io/ingress-nginx"}},
    ]
    own = [ingress("none"), ingress("web", ingressClassName="web")]
    assert served_ingresses([*own, ingress("foreign", ingressClassName="nginx")], classes) == own


def test_default_certificate_is_reissued_only_for_new_names_a_new_ca_or_its_age():
    pem = certificates.ensure_default_certificate("", CA, ["a.localhost"], NOW)
    assert certificates.ensure_default_certificate(pem, CA, ["a.localhost", "example.org"], NOW) == pem
    later = NOW + datetime.timedelta(days=300)
    for ca, hosts, now in ((CA, ["b.localhost"], NOW), (OTHER_CA, ["a.localhost"], NOW), (CA, ["a.localhost"], later)):
        assert certificates.ensure_default_certificate(pem, ca, hosts, now) != pem


def test_default_certificate_and_its_ca_are_limited_to_localhost():
    pem = certificates.ensure_default_certificate("", CA, ["a.localhost", "example.org"], NOW)
    ca = x509.load_pem_x509_certificate(base64.b64decode(CA["data"]["tls.crt"]))
    policy, leaf = PolicyBuilder().store(Store([ca])).time(NOW), x509.load_pem_x509_certificate(pem.encode())
    assert policy.build_server_verifier(x509.DNSName("a.localhost")).verify(leaf, []) == [leaf, ca]
    with pytest.raises(VerificationError):
        policy.build_server_verifier(x509.DNSName("example.org")).verify(leaf, [])
    permitted = ca.extensions.get_extension_for_class(x509.NameConstraints).value.permitted_subtrees or ()
    assert [str(name.value) for name in permitted] == ["localhost", "127.0.0.0/8", "::1/128"]


def test_routing_table_survives_encoding_and_a_damaged_one_is_ignored():
    table = RoutingTable((Route("a.test", "/ü", True, WEB),), (), "pem")
    data = encode_routing_table(table)
    assert decode_routing_table({"data": data}) == table
    assert decode_routing_table({"data": {key: value[:20] for key, value in data.items()}}) is None


def test_text_from_users_never_appears_in_the_haproxy_configuration():
    text = "x }\n  lua-load evil # ${HOME}"

    def render(text: str) -> str:
        specificity = Specificity(HostRank.EXACT, 2, 2, text)
        route = Route(text, text, False, ((f"fe80::1%{text}", 80),), specificity=specificity)
        guard = Guard(AccessRules(users=((text, text),), realm=text), (Scope(text, text, True, HostRank.EXACT, 2, 2),))
        return render_config([route], 3, 4, "list", "", [guard])

    assert "evil" not in render(text) and len(render(text).splitlines()) == len(render("x").splitlines())
    assert render_certificate_list("a", [("b", [text, "ok.test\n", "*.test"])]) == "a default.invalid\nb *.test\n"


LOGIN, TLS = nginx(auth_type="basic", auth_secret="users"), [{"hosts": ["a.test"]}]


@pytest.mark.parametrize(
    ("host", "annotations", "tls", "needs_https"),
    [
        ("a.test", LOGIN, TLS, True),
        ("a.test", LOGIN, [{"hosts": ["*.test"]}], True),
        ("*.test", LOGIN, TLS, True),
        ("", LOGIN, TLS, True),
        ("a.test", LOGIN | nginx(ssl_redirect="no"), TLS, True),
        ("a.test", LOGIN | nginx(ssl_redirect="false"), TLS, False),
        ("b.test", LOGIN, TLS, False),
        ("a.test", {}, TLS, False),
        ("a.test", {"kubernetes.io/ingress.allow-http": "false"}, [], True),
        ("a.test", {"kubernetes.io/ingress.allow-http": "true"}, [], False),
        ("a.test", {"ingress.kubernetes.io/force-ssl-redirect": "true"}, [], True),
        ("a.test", {"ingress.kubernetes.io/ssl-redirect": "true"}, TLS, True),
        ("a.test", {"ingress.kubernetes.io/ssl-redirect": "true"}, [], False),
        ("a.test", {"nginx.org/redirect-to-https": "True"}, [], True),
        ("a.test", {"ingress.cilium.io/force-https": "enabled"}, [], True),
        ("a.test", {"alb.ingress.kubernetes.io/ssl-redirect": "443"}, [], True),
        ("a.test", {"alb.ingress.kubernetes.io/listen-ports": '[{"HTTPS": 443}]'}, [], True),
        ("a.test", {"alb.ingress.kubernetes.io/listen-ports": '[{"HTTP": 80}, {"HTTPS": 443}]'}, [], False),
        ("a.test", {"traefik.ingress.kubernetes.io/router.tls": "true"}, [], True),
        ("a.test", {"traefik.ingress.kubernetes.io/router.entrypoints": "websecure"}, [], True),
        ("a.test", {"traefik.ingress.kubernetes.io/router.entrypoints": "web, websecure"}, [], False),
    ],
)
def test_which_ingresses_need_https(host: str, annotations: Object, tls: list, needs_https: bool):
    merged = merge(ingress("a", rule(host), annotations=annotations, tls=tls))
    assert [route.options.redirects_to_https for route in merged.routes] == [needs_https]
    assert all(guard.redirects_to_https == needs_https for guard in merged.guards)
    assert not any(route.options.access.refuses_all for route in merged.routes if route.options.access)


def test_a_password_needs_https_if_another_ingress_has_the_certificate():
    merged = merge(ingress("a", rule("a.test"), tls=TLS), ingress("b", rule("a.test", "/admin"), annotations=LOGIN))
    assert {route.path: route.options.redirects_to_https for route in merged.routes} == {"": False, "/admin": True}
