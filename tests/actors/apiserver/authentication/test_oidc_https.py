"""Tests for fetching OIDC keys and calling authorization webhooks over HTTPS on loopback."""

import asyncio
import ssl
from contextlib import asynccontextmanager

import jwt
import pytest
import structlog
from aiohttp import web

from kubus.actors.apiserver.authentication.jwt_issuers import issuer_from_oidc
from kubus.actors.apiserver.authentication.oidc import OidcAuthenticator, ProviderError, create_https_fetcher
from kubus.actors.apiserver.authorization.authorization_config import WebhookEndpoint
from kubus.actors.apiserver.authorization.webhook_authorizer import (
    Decision,
    WebhookError,
    create_review_sender,
    parse_decision,
)
from kubus.api.config import ApiServerConfig, ClusterConfig, NodeConfig, OidcConfig
from kubus.api.token_keys import as_jwt_key
from kubus.cluster.keys.pki import ensure_pki
from kubus.runtime.clock import SystemClock
from tests.actors.apiserver.authentication.provider_keys import provider_key

pytestmark = pytest.mark.real


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    config = ClusterConfig(nodes={"m1": NodeConfig(roles=["apiserver"])}, apiserver=ApiServerConfig(port=0))
    return ensure_pki(tmp_path_factory.mktemp("pki"), config)


@asynccontextmanager
async def provider(pki, answers: dict):
    async def answer(request: web.Request) -> web.Response:
        found = answers[request.path]
        return found if isinstance(found, web.Response) else web.json_response(found)

    app = web.Application()
    app.router.add_route("*", "/{path:.*}", answer)
    runner = web.AppRunner(app)
    await runner.setup()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pki.crt("apiserver"), pki.key("apiserver"))
    site = web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context)
    await site.start()
    try:
        yield f"https://127.0.0.1:{runner.addresses[0][1]}"
    finally:
        await runner.cleanup()


def test_keys_are_fetched_and_tokens_verified(pki):
    async def check():
        answers: dict = {}
        async with provider(pki, answers) as url:
            key = jwt.algorithms.RSAAlgorithm.to_jwk(provider_key("one").public_key(), as_dict=True)
            answers["/.well-known/openid-configuration"] = {"issuer": url, "jwks_uri": f"{url}/keys"}
            answers["/keys"] = {"keys": [{**key, "kid": "one", "use": "sig"}]}
            config = OidcConfig(issuer_url=url, client_id="kubus", ca_file=str(pki.ca_crt))
            tokens = OidcAuthenticator(
                issuer_from_oidc(config), create_https_fetcher(config.ca_file), SystemClock(), structlog.get_logger()
            )
            await tokens.run()
            claims = {"iss": url, "aud": "kubus", "sub": "jane", "exp": 4_000_000_000}
            token = jwt.encode(claims, as_jwt_key(provider_key("one"), "RS256"), "RS256", headers={"kid": "one"})
            assert tokens.authenticate(token).user == f"{url}#jane"

    asyncio.run(check())


def test_invalid_provider_response_raises_provider_error(pki):
    async def check():
        answers = {
            "/text": web.Response(text="hello"),
            "/list": [1],
            "/gone": web.Response(status=404),
            "/away": web.Response(status=302, headers={"Location": "/list"}),
        }
        async with provider(pki, answers) as url:
            trusted, stranger = create_https_fetcher(str(pki.ca_crt)), create_https_fetcher("")
            for path in answers:
                with pytest.raises(ProviderError):
                    await trusted(url + path)
            with pytest.raises(ProviderError):
                await stranger(f"{url}/list")
            with pytest.raises(ProviderError):
                await trusted("http://127.0.0.1:1/plain")
            with pytest.raises(ProviderError):
                await trusted("https://127.0.0.1:1/nobody")

    asyncio.run(check())


def test_authorization_webhook_is_called_over_https(pki):
    async def check():
        answers = {"/authorize": {"status": {"allowed": True}}, "/gone": web.Response(status=500)}
        async with provider(pki, answers) as url:
            authority = pki.ca_crt.read_text()
            own = pki.crt("admin").read_text(), pki.key("admin").read_text()
            post = create_review_sender(WebhookEndpoint(f"{url}/authorize", authority, *own))
            assert parse_decision(await post(b"{}")) == Decision(True)
            for endpoint in (WebhookEndpoint(f"{url}/gone", authority), WebhookEndpoint(f"{url}/authorize")):
                with pytest.raises(WebhookError):
                    await create_review_sender(endpoint)(b"{}")

    asyncio.run(check())
