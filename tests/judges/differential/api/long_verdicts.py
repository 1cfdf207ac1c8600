"""Checks that the table of verdicts, which the default tests hold Kubus to, is right for kube-apiserver."""

import asyncio
from urllib.parse import parse_qsl

import pytest

from tests.actors.apiserver.resources.verdicts import TABLE, Object, find_mismatches
from tests.judges.differential.api.campaign import started
from tests.judges.differential.api.cases import Case

pytestmark = pytest.mark.long


def test_reference_gives_the_verdicts_of_the_table():
    with started() as campaign:
        _, reference = campaign.servers

        async def send(method: str, path: str, body: Object | None) -> tuple[int, Object]:
            url, _, query = path.partition("?")
            reference.send(Case("verdict", method, url, query=dict(parse_qsl(query))), body)
            response = reference.receive()
            return response.status, response.json()

        async def run() -> list[str]:
            await send("POST", "/api/v1/namespaces/default/serviceaccounts", {"metadata": {"name": "default"}})
            return [line for entry in TABLE for line in await find_mismatches(entry, send)]

        assert asyncio.run(run()) == []
