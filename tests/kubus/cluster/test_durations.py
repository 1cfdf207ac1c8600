"""Each duration on the command line is refused, or can be the deadline of a request."""

import click
import msgpack
import pytest

from tests.compatibility.interface import click_commands

pytestmark = pytest.mark.processes


def converted(text):
    """Return the values of all options that accept the text, by name. Those without a range are checked elsewhere."""
    values = {}
    for name, command in click_commands():
        for parameter in (each for each in command.params if isinstance(each.type, click.FloatRange)):
            try:
                values[f"{name} {parameter.name}"] = parameter.type.convert(text, parameter, click.Context(command))
            except click.BadParameter as error:
                assert "not in the range" in error.message or "not a number" in error.message
    return values


def test_nan_is_refused():
    assert converted("1") and converted("nan") == {}


@pytest.mark.parametrize("text", ["inf", "1e300"])
def test_an_endless_timeout_fits_into_a_message(text):
    values = converted(text)
    assert "command kubus call timeout" in values and "command kubus down timeout" in values
    for seconds in values.values():
        assert msgpack.unpackb(msgpack.packb(int(seconds * 1000))) > 365 * 24 * 3600 * 1000
