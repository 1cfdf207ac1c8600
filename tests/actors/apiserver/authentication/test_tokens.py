"""Bearer tokens: bound service account tokens, bootstrap tokens, ID tokens of a provider, TokenReviews."""

import asyncio
import base64

import jwt
import pytest
import structlog
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from kubus.actors.apiserver.authentication.jwt_issuers import InvalidClaimsError, issuer_from_oidc
from kubus.actors.apiserver.authentication.oidc import OidcAuthenticator, ProviderError
from kubus.actors.apiserver.request.call import AUTHENTICATED, Identity
from kubus.actors.controller_manager.auth.tokens.service_account import ACCOUNT_NAME_ANNOTATION, SECRET_TYPE, reconcile
from kubus.api.config import OidcConfig
from kubus.api.meta import rfc3339
from kubus.api.token_keys import as_jwt_key, public_key_pem
from kubus.runtime.clock import ManualClock
from tests.actors.apiserver.api_harness import pod, with_account, with_api
from tests.actors.apiserver.authentication.provider_keys import provider_key

ACCOUNT = "/api/v1/namespaces/default/serviceaccounts/default/token"
SECRETS = "/api/v1/namespaces/kube-system/secrets"
REVIEWS = "/apis/authentication.k8s.io/v1/tokenreviews"
PODS = "/api/v1/namespaces/default/pods"


async def token_for(api, **spec) -> dict:
    body = {"kind": "TokenRequest", "apiVersion": "authentication.k8s.io/v1", "spec": spec}
    return await api.must("POST", ACCOUNT, body)


async def reviewed(api, token: str, *audiences: str) -> dict:
    body = {"kind": "TokenReview", "apiVersion": "authentication.k8s.io/v1", "spec": {"token": token}}
    if audiences:
        body["spec"]["audiences"] = list(audiences)
    return (await api.must("POST", REVIEWS, body))["status"]


@with_api()
async def test_token_is_valid_only_for_its_audiences(api):
    await with_account(api)
    await api.server.barrier.wait_until_fresh()
    token = (await token_for(api, audiences=["vault"]))["status"]["token"]
    assert api.server.bearer.authenticate(token) is None
    assert "authenticated" not in await reviewed(api, token)
    status = await reviewed(api, token, "vault", "other")
    assert (status["authenticated"], status["audiences"]) == (True, ["vault"])
    assert status["user"]["username"] == "system:serviceaccount:default:default"
    ours = (await token_for(api))["status"]["token"]
    assert (await reviewed(api, ours))["audiences"] == ["https://kubernetes.default.svc.cluster.local"]
    assert api.server.bearer.authenticate(ours).user == "system:serviceaccount:default:default"


@with_api()
async def test_token_algorithm_follows_the_signing_key(api):
    await with_account(api)
    await api.server.barrier.wait_until_fresh()
    keys = {
        "ES384": ec.generate_private_key(ec.SECP384R1()),
        "ES512": ec.generate_private_key(ec.SECP521R1()),
        "RS256": rsa.generate_private_key(65537, 2048),
    }
    for algorithm, key in keys.items():
        private = key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
        api.server.tokens.reload_keys(private, b"".join(map(public_key_pem, keys.values())))
        token = (await token_for(api))["status"]["token"]
        assert (await reviewed(api, token))["authenticated"]
        published = jwt.PyJWKSet.from_dict(await api.must("GET", "/openid/v1/jwks"))
        verifying = published[jwt.get_unverified_header(token)["kid"]]
        assert jwt.PyJWS().decode(token, verifying, algorithms=[algorithm])
    configuration = await api.must("GET", "/.well-known/openid-configuration")
    assert configuration["id_token_signing_alg_values_supported"] == list(keys)


@with_api()
async def test_default_pod_token_reports_an_hour_but_is_valid_for_a_year(api):
    await with_account(api)
    await api.must("POST", PODS, pod("a", "w1"))
    await api.server.barrier.wait_until_fresh()
    bound = {"apiVersion": "v1", "kind": "Pod", "name": "a"}
    answer = await token_for(api, expirationSeconds=3607, boundObjectRef=bound)
    assert answer["status"]["expirationTimestamp"] == rfc3339(int(api.clock.wall()) + 3607)
    token = answer["status"]["token"]
    claims = jwt.decode(token, options={"verify_signature": False})
    assert claims["exp"] == int(api.clock.wall()) + 365 * 86400
    assert claims["kubernetes.io"]["warnafter"] == int(api.clock.wall()) + 3607
    api.clock.advance(4000)
    verified = api.server.tokens.verify_token(token)
    assert verified is not None and claims["kubernetes.io"]["warnafter"] < api.clock.wall()
    plain = (await token_for(api, expirationSeconds=3607))["status"]["token"]
    api.clock.advance(3608)
    assert api.server.tokens.verify_token(plain) is None


@with_api()
async def test_default_pod_token_lasts_an_hour_if_extension_is_disabled(api):
    api.server.tokens._extends = False
    await with_account(api)
    await api.must("POST", PODS, pod("a", "w1"))
    await api.server.barrier.wait_until_fresh()
    bound = {"apiVersion": "v1", "kind": "Pod", "name": "a"}
    token = (await token_for(api, expirationSeconds=3607, boundObjectRef=bound))["status"]["token"]
    claims = jwt.decode(token, options={"verify_signature": False})
    assert claims["exp"] == int(api.clock.wall()) + 3607


@with_api()
async def test_node_bound_token_is_invalid_after_node_deletion(api):
    await with_account(api)
    await api.must("POST", "/api/v1/nodes", {"kind": "Node", "apiVersion": "v1", "metadata": {"name": "w1"}})
    answer = await token_for(api, boundObjectRef={"apiVersion": "v1", "kind": "Node", "name": "w1"})
    token = answer["status"]["token"]
    await api.server.barrier.wait_until_fresh()
    found = api.server.bearer.authenticate(token)
    assert found.extra["authentication.kubernetes.io/node-name"] == ["w1"]
    await api.must("DELETE", "/api/v1/nodes/w1")
    await api.server.barrier.wait_until_fresh()
    assert api.server.bearer.authenticate(token) is None


@with_api()
async def test_a_token_outlives_the_deletion_of_its_pod_by_a_minute(api):
    await with_account(api)
    await api.must("POST", PODS, pod("a", "w1"))
    await api.server.barrier.wait_until_fresh()
    token = (await token_for(api, boundObjectRef={"apiVersion": "v1", "kind": "Pod", "name": "a"}))["status"]["token"]
    await api.must("DELETE", f"{PODS}/a?gracePeriodSeconds=30")
    await api.server.barrier.wait_until_fresh()
    api.clock.advance(45)
    assert api.server.bearer.authenticate(token) is not None
    api.clock.advance(120)
    assert api.server.bearer.authenticate(token) is None


def bootstrap_secret(**changed: str) -> dict:
    data = {
        "token-id": "abcdef", "token-secret": "0123456789abcdef", "usage-bootstrap-authentication": "true",
        "auth-extra-groups": "system:bootstrappers:kubeadm:default-node-token",
    } | changed  # fmt: skip
    return {
        "kind": "Secret",
        "apiVersion": "v1",
        "metadata": {"name": "bootstrap-token-abcdef"},
        "type": "bootstrap.kubernetes.io/token",
        "data": {key: base64.b64encode(value.encode()).decode() for key, value in data.items()},
    }


@pytest.mark.parametrize(
    ("changed", "good"),
    [
        ({}, True),
        ({"expiration": "2030-01-01T00:00:00Z"}, True),
        ({"expiration": "2001-01-01T00:00:00Z"}, False),
        ({"expiration": "soon"}, False),
        ({"usage-bootstrap-authentication": "false"}, False),
        ({"token-id": "fedcba"}, False),
        ({"token-secret": "fedcba9876543210"}, False),
        ({"auth-extra-groups": "system:masters"}, False),
    ],
)
def test_bootstrap_token_validity_follows_its_secret(changed, good):
    @with_api()
    async def check(api):
        api.clock.advance(1_700_000_000 - api.clock.wall())
        await api.must("POST", SECRETS, bootstrap_secret(**changed))
        await api.server.barrier.wait_until_fresh()
        found = api.server.bearer.authenticate("abcdef.0123456789abcdef")
        assert (found is not None) is good
        if found is not None:
            groups = ("system:bootstrappers", "system:bootstrappers:kubeadm:default-node-token", AUTHENTICATED)
            assert found == Identity("system:bootstrap:abcdef", groups)
            assert (await reviewed(api, "abcdef.0123456789abcdef"))["user"]["username"] == "system:bootstrap:abcdef"
        assert api.server.bearer.authenticate("abcdef.0123456789abcdee") is None

    check()


@with_api()
async def test_legacy_token_is_valid_while_its_secret_contains_it(api):
    await with_account(api)
    account = await api.must("GET", "/api/v1/namespaces/default/serviceaccounts/default")
    metadata = {"name": "t", "namespace": "default", "annotations": {ACCOUNT_NAME_ANNOTATION: "default"}}
    secret = {"kind": "Secret", "apiVersion": "v1", "metadata": metadata, "type": SECRET_TYPE}
    (write,) = reconcile(
        {**secret, "metadata": {**metadata, "uid": "s"}},
        account,
        b"ca",
        api.server.tokens.keys.sign,
    )
    made = {
        **secret,
        "data": write.obj["data"],
        "metadata": {**metadata, "annotations": write.obj["metadata"]["annotations"]},
    }
    secrets = "/api/v1/namespaces/default/secrets"
    await api.must("POST", secrets, made)
    await api.server.barrier.wait_until_fresh()
    token = base64.b64decode(made["data"]["token"]).decode()
    assert api.server.bearer.authenticate(token).user == "system:serviceaccount:default:default"
    assert (await reviewed(api, token))["authenticated"]
    assert api.server.bearer.authenticate(token[:-2] + "xx") is None
    assert "labels" not in (await api.must("GET", f"{secrets}/t"))["metadata"]  # the use is not recorded
    for since, is_valid in (("2024-01-01", False), (None, True)):
        await api.patch(f"{secrets}/t", {"metadata": {"labels": {"kubernetes.io/legacy-token-invalid-since": since}}})
        await api.server.barrier.wait_until_fresh()
        assert (await reviewed(api, token)).get("authenticated", False) == is_valid
    await api.must("DELETE", f"{secrets}/t")
    await api.server.barrier.wait_until_fresh()
    assert api.server.bearer.authenticate(token) is None


ISSUER = "https://issuer.example"
CONFIG = OidcConfig(issuer_url=ISSUER, client_id="kubus", groups_claim="groups", groups_prefix="oidc:")


class Provider:
    """An OpenID Connect provider without a network."""

    def __init__(self) -> None:
        self.clock = ManualClock()
        self.keys = ["one"]
        self.requests: list[str] = []
        self.is_down = False
        self.tokens = OidcAuthenticator(issuer_from_oidc(CONFIG), self.fetch, self.clock, structlog.get_logger())

    async def fetch(self, url: str) -> dict:
        self.requests.append(url)
        if self.is_down:
            raise ProviderError("down")
        if url.endswith("/.well-known/openid-configuration"):
            return {"issuer": ISSUER, "jwks_uri": f"{ISSUER}/keys"}
        algorithm = jwt.algorithms.RSAAlgorithm
        return {
            "keys": [
                {**algorithm.to_jwk(provider_key(name).public_key(), as_dict=True), "kid": name, "use": "sig"}
                for name in self.keys
            ]
        }

    def token(self, key: str = "one", signed_as: str = "", **changed) -> str:
        now = int(self.clock.wall())
        claims = {"iss": ISSUER, "aud": "kubus", "sub": "jane", "exp": now + 300, "groups": ["dev"]} | changed
        claims = {name: value for name, value in claims.items() if value is not None}
        return jwt.encode(claims, as_jwt_key(provider_key(key), "RS256"), "RS256", headers={"kid": signed_as or key})


@pytest.mark.parametrize(
    ("changed", "good"),
    [
        ({}, True),
        ({"aud": ["other", "kubus"]}, True),
        ({"aud": "other"}, False),
        ({"iss": "https://elsewhere.example"}, False),
        ({"exp": 1}, False),
        ({"exp": None}, False),
        ({"sub": None}, False),
        ({"groups": "dev"}, True),
        ({"groups": {"a": 1}}, False),
        ({"key": "two", "signed_as": "one"}, False),
    ],
)
def test_an_oidc_id_token_is_verified(changed, good):
    async def check():
        provider = Provider()
        await provider.tokens.refresh_signing_keys()
        found = provider.tokens.authenticate(provider.token(**changed))
        assert found == (Identity(f"{ISSUER}#jane", ("oidc:dev", AUTHENTICATED)) if good else None)

    asyncio.run(check())


def test_unknown_key_triggers_a_rate_limited_refresh():
    async def check():
        provider = Provider()
        await provider.tokens.refresh_signing_keys()
        token = provider.token("two")
        provider.keys = ["one", "two"]
        assert provider.tokens.authenticate(token) is None and provider.tokens.has_unknown_signing_key(token)
        await provider.tokens.refresh_signing_keys()
        assert provider.tokens.authenticate(token) is None and len(provider.requests) == 2
        provider.clock.advance(10)
        await asyncio.gather(*(provider.tokens.refresh_signing_keys() for _ in range(5)))
        assert provider.tokens.authenticate(token) is not None and len(provider.requests) == 4
        assert not provider.tokens.has_unknown_signing_key("abcdef.0123456789abcdef")
        # A provider that goes down takes nobody's key away.
        provider.is_down = True
        provider.clock.advance(10)
        await provider.tokens.refresh_signing_keys()
        assert provider.tokens.authenticate(provider.token("two")) is not None

    asyncio.run(check())


@pytest.mark.parametrize(
    ("config", "claims", "user"),
    [
        ({}, {"sub": "jane"}, f"{ISSUER}#jane"),
        ({"username_prefix": "-"}, {"sub": "jane"}, "jane"),
        ({"username_prefix": "x:"}, {"sub": "jane"}, "x:jane"),
        ({"username_claim": "email"}, {"email": "j@x.example"}, "j@x.example"),
        ({"username_claim": "email"}, {"email": "j@x.example", "email_verified": False}, None),
        ({"required_claims": {"hd": "x"}}, {"sub": "jane", "hd": "y"}, None),
        ({"required_claims": {"hd": "x"}}, {"sub": "jane", "hd": "x"}, f"{ISSUER}#jane"),
    ],
)
def test_the_username_comes_from_the_configured_claim(config, claims, user):
    made = issuer_from_oidc(OidcConfig(issuer_url=ISSUER, client_id="kubus", **config))
    if user is None:
        with pytest.raises(InvalidClaimsError):
            made.identity_from_claims(claims)
    else:
        assert made.identity_from_claims(claims).user == user


@with_api()
async def test_tokens_stay_valid_after_signing_key_rotation(api):
    await with_account(api)
    await api.server.barrier.wait_until_fresh()
    tokens, keys = api.server.tokens, [ec.generate_private_key(ec.SECP256R1()) for _ in range(2)]
    public = b"".join(map(public_key_pem, keys))
    private = [key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()) for key in keys]
    made = []
    for one in private:
        tokens.reload_keys(one, public)
        made.append((await token_for(api))["status"]["token"])
    assert all(tokens.authenticate(token) for token in made)
    assert {jwt.get_unverified_header(token)["kid"] for token in made} == {
        key["kid"] for key in tokens.json_web_key_set()["keys"]
    }
    with pytest.raises(ValueError, match="missing from the file"):
        tokens.reload_keys(private[0], public_key_pem(keys[1]))
    tokens.reload_keys(private[1], public_key_pem(keys[1]))
    assert [tokens.authenticate(token) is not None for token in made] == [False, True]
