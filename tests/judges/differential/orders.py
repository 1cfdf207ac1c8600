"""Separates the orders that coincide in a generated case, so that a comparison shows which one each side uses.

A generator numbers things as it creates them, so their order by name is also their order in a list and in time.
Likewise, it always writes the keys of a map in one order, which Python keeps and Go does not.
"""

import functools
import re
from collections.abc import Iterator
from random import Random
from typing import Any

NUMBERED = re.compile(r"(.*\D)\d+")
NUMBERS = range(30)  # with one and two digits, so that numerical and alphabetical order also differ


def varied(case: Any, rng: Random) -> Any:
    """Return JSON data with shuffled keys, and with a random number in each `name` that ends in a number.

    A name changes wherever it occurs as a word, and so do the other names with its prefix, which may refer to absent
    objects. A prefix must therefore not also begin a word such as `v1`.
    """
    prefixes = sorted({found[1] for name in _names(case) if (found := NUMBERED.fullmatch(name))})
    unused = {prefix: rng.sample(NUMBERS, len(NUMBERS)) for prefix in prefixes}
    word = re.compile(rf"(?<!\w)({'|'.join(map(re.escape, prefixes))})(\d+)\b")

    @functools.cache
    def new_name(prefix: str, _number: str) -> str:
        return f"{prefix}{unused[prefix].pop()}"

    def renamed(value: Any) -> Any:
        if isinstance(value, dict):
            return {renamed(key): renamed(item) for key, item in value.items()}
        if isinstance(value, list):
            return [*map(renamed, value)]
        return word.sub(lambda found: new_name(*found.groups()), value) if isinstance(value, str) else value

    return with_shuffled_keys(renamed(case) if prefixes else case, rng)


def with_shuffled_keys(value: Any, rng: Random) -> Any:
    if isinstance(value, dict):
        return {key: with_shuffled_keys(value[key], rng) for key in rng.sample([*value], len(value))}
    return [with_shuffled_keys(item, rng) for item in value] if isinstance(value, list) else value


def _names(value: Any) -> Iterator[str]:
    if isinstance(value, dict) and isinstance(value.get("name"), str):
        yield value["name"]
    for item in value.values() if isinstance(value, dict) else value if isinstance(value, list) else ():
        yield from _names(item)
