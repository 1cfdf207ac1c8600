"""Tests that a corrupted object is rejected with an error that names the field, and never with a 500.

Each round corrupts a valid object: a value is dropped, null, empty, of the wrong type or duplicated. The result is sent
as a dry-run create, update and apply.
"""

import asyncio
import copy
import random
import re
from collections.abc import Iterator
from typing import Any

import pytest

from tests.actors.apiserver.api_harness import Api, serving
from tests.actors.apiserver.resources.documents import DOCUMENTS, path_of

ROUNDS = 12  # of each object and seed
WRONG: tuple[Any, ...] = (None, "", 0, -1, 1.5, True, [], {}, [None], {"": None}, [{}], "é" * 300, 2**40, "-", [[]])
APPLY = {"content_type": "application/apply-patch+yaml"}

Place = tuple[Any, Any]  # a dict or a list, and a key or an index of it


def places(value: Any) -> Iterator[Place]:
    """Yield all places in an object."""
    for key, part in list(value.items() if isinstance(value, dict) else enumerate(value)):
        yield value, key
        if isinstance(part, dict | list):
            yield from places(part)


def mutilate(obj: dict[str, Any], choose: random.Random) -> None:
    """Corrupt one field of an object, keeping its kind."""
    found = [place for place in places(obj) if place[1] not in ("kind", "apiVersion") or place[0] is not obj]
    if not found:
        return
    container, key = choose.choice(found)
    how = choose.randrange(4)
    if how == 0:
        del container[key]
    elif how == 1 and isinstance(container, list):
        container.insert(key, copy.deepcopy(container[key]))
    elif how == 1 and isinstance(container[key], dict):
        container[key] |= {"unheard": 1}
    else:
        container[key] = copy.deepcopy(choose.choice(WRONG))


def check(status: int, answer: Any, sent: dict[str, Any]) -> None:
    assert status < 500, (status, answer.get("message"), sent)
    if status == 422:
        causes = answer["details"]["causes"]
        assert causes and all(cause["message"] and "field" in cause for cause in causes), (answer, sent)
    elif status >= 400:
        assert answer["kind"] == "Status" and answer["message"] and answer["reason"], (answer, sent)


async def attempt(api: Api, path: str, name: str, sent: dict[str, Any]) -> None:
    check(*await api.post(f"{path}?dryRun=All", sent), sent)
    check(*await api.put(f"{path}/{name}?dryRun=All", sent), sent)
    applied = f"{path}/{name}?dryRun=All&fieldManager=m&force=true"
    check(*await api.call("PATCH", applied, sent, **APPLY), sent)


@pytest.mark.sweep
@pytest.mark.parametrize("seed", range(3))
def test_corrupted_object_never_causes_a_server_error(seed: int) -> None:
    async def main() -> None:
        async with serving() as api:
            choose = random.Random(seed)
            for obj in DOCUMENTS:
                path = path_of(api, obj)
                await api.must("POST", path, obj)
                for _ in range(ROUNDS):
                    sent = copy.deepcopy(obj)
                    for _ in range(choose.choice((1, 1, 2, 4))):
                        mutilate(sent, choose)
                    await attempt(api, path, obj["metadata"]["name"], sent)

    asyncio.run(main())


@pytest.mark.sweep
@pytest.mark.parametrize("digits", ["9" * 5000, "0" * 5000, "²"], ids=["many", "zeros", "superscript"])
def test_digits_that_python_cannot_convert_never_cause_a_server_error(digits: str) -> None:
    async def main() -> None:
        async with serving() as api:
            for obj in copy.deepcopy(DOCUMENTS):
                path = path_of(api, obj)
                await api.must("POST", path, obj)
                for container, key in list(places(obj)):
                    if type(value := container[key]) in (str, int) and container is not obj:
                        container[key] = re.sub("[0-9]+|^[^0-9]*$", digits, str(value), count=1)
                        check(*await api.post(f"{path}?dryRun=All", obj), obj)
                        container[key] = value
            body = f"metadata: {{name: c}}\ndata: {{a: {digits}}}".encode()
            path = "/api/v1/namespaces/default/configmaps"
            check(*await api.post(path, body, content_type="application/yaml"), {})

    asyncio.run(main())
