"""Tests for the CEL self-check that runs at startup if stored objects contain expressions."""

import asyncio

import pytest

from kubus.cel import self_check
from tests.actors.apiserver.api_harness import serving
from tests.actors.apiserver.customresources.definitions import definition, established, version

RULED = {"type": "object", "properties": {"a": {"type": "integer"}}, "x-kubernetes-validations": [{"rule": "true"}]}


@pytest.mark.parametrize(("spec", "is_tried"), [(RULED, True), (None, False)])
def test_cel_self_check_runs_only_if_expressions_are_stored(monkeypatch, spec, is_tried):
    tried = asyncio.Event()

    async def main() -> bool:
        loop = asyncio.get_running_loop()
        async with serving() as api:
            await established(api, definition(versions=[version(spec=spec)]))
            monkeypatch.setattr(self_check, "run_self_check", lambda: loop.call_soon_threadsafe(tried.set) and "")
            await api.extensions.run_cel_self_check()
            await asyncio.sleep(0)
            return tried.is_set()

    assert asyncio.run(main()) is is_tried
