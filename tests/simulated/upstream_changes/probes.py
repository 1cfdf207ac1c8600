"""Decorators that turn a function into a test of what it returns in different Kubernetes versions.

The function is a probe. A coroutine function receives an API server of the version, which has the namespace `default`.
"""

import asyncio
import inspect
from collections.abc import Callable
from typing import Any

from kubus.api import features
from tests.actors.apiserver.api_harness import serving, with_account
from tests.actors.apiserver.states import MemoryState

Probe = Callable[..., Any]


def changes_in(version: str, *, before: Any, after: Any) -> Callable[[Probe], Callable[[], None]]:
    """Expect `after` in a version, and `before` in the previous one."""
    return _expecting({features.VERSIONS[features.VERSIONS.index(version) - 1]: before, version: after})


def holds_in(version: str, expected: Any) -> Callable[[Probe], Callable[[], None]]:
    """Expect a result in one version. This is for a fix of a defect that Kubus does not imitate."""
    return _expecting({version: expected})


def _expecting(expected: dict[str, Any]) -> Callable[[Probe], Callable[[], None]]:
    def decorate(probe: Probe) -> Callable[[], None]:
        def test() -> None:
            found = {version: _run(probe, version) for version in expected}
            assert found == expected, found

        return test

    return decorate


def _run(probe: Probe, version: str) -> Any:
    with features.using(features.FeatureSet(version)):
        return asyncio.run(_run_with_api(probe)) if inspect.iscoroutinefunction(probe) else probe()


async def _run_with_api(probe: Probe) -> Any:
    async with serving(MemoryState(), bootstrap=False) as api:
        await api.must("POST", "/api/v1/namespaces", {"metadata": {"name": "default"}})
        await with_account(api)
        return await probe(api)
