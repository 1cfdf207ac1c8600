"""Sample Secrets and configurations for tests of encryption at rest."""

import asyncio
import functools

from kubus.actors.state.messages import Range

SECRET = {"kind": "Secret", "apiVersion": "v1", "metadata": {"name": "one"}, "data": {"a": "Y29ycmVjdA=="}}
SECRETS = "/api/v1/namespaces/default/secrets"
KEY = b"/registry/secrets/default/one"


def configuration(*providers: dict, resources: tuple[str, ...] = ("secrets",)) -> dict:
    return {
        "apiVersion": "apiserver.config.k8s.io/v1",
        "kind": "EncryptionConfiguration",
        "resources": [{"resources": list(resources), "providers": list(providers)}],
    }


def in_loop(test):
    """Run a test that is a coroutine."""

    @functools.wraps(test)
    def run(**fixtures):
        asyncio.run(test(**fixtures))

    return run


async def stored(state, at: bytes = KEY) -> bytes:
    return (await state.range(Range(at))).result.kvs[0].value
