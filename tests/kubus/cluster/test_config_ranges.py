"""Each number of the config has a range, and a value outside it is reported with its line and key."""

import typing

import msgspec
import pytest
import yaml

from kubus.api.config import ClusterConfig
from kubus.cluster.up.checks import check
from kubus.cluster.up.ranges import RANGES, check_ranges
from kubus.runtime.config import ConfigError, parse
from kubus.runtime.user_files.documents import format_key_path

REQUIRED = {"nodes": {}, "node": {}, "priority": 0, "shutdown_grace_period_s": 1, "node_port": 1}


def numbers(kind, owner=None, field=None, place=(), document=lambda value: value):
    """Yield each number's section, field and place, and a function that returns a config with a value there."""
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if kind in (int, float):
        yield owner, field, place, document
    elif origin is dict:
        yield from numbers(arguments[1], owner, field, (*place, "a"), lambda value: document({"a": value}))
    elif origin is list:
        yield from numbers(arguments[0], owner, field, (*place, 0), lambda value: document([value]))
    elif isinstance(kind, type) and issubclass(kind, msgspec.Struct):
        fields = msgspec.structs.fields(kind)
        required = {each.name: REQUIRED.get(each.name, "") for each in fields if each.required}
        for each in (each for each in fields if each.name != "kubernetes_version"):  # YAML reads 1.33 as a number

            def section(value, key=each.encode_name):
                return document(required | {key: value})

            yield from numbers(each.type, kind, each.name, (*place, each.encode_name), section)
    elif origin is not typing.Literal:
        for choice in arguments:
            yield from numbers(choice, owner, field, place, document)


NUMBERS = list(numbers(ClusterConfig))


def load(document):
    return parse(yaml.safe_dump(document).encode(), "c.yaml", ClusterConfig)


def test_each_number_has_a_range():
    in_table = {(owner, field) for owner, ranges in RANGES.items() for field in ranges}
    assert {(owner, field) for owner, field, _, _ in NUMBERS} == in_table


def test_bounds_are_accepted_and_values_beyond_them_are_rejected():
    for owner, field, place, document in NUMBERS:
        lowest, highest = RANGES[owner][field]
        for value in (lowest, highest):
            check_ranges(load(document(value)))
        for value in (int(lowest) - 1, highest + 1):
            with pytest.raises(ConfigError, match=r"^c\.yaml:\d+") as raised:
                check(load(document(value)))
            assert f"{format_key_path(place)}: expected {lowest} to {highest}, got {value}" in str(raised.value)
