"""Check for `kubus doctor` that CEL works on this machine, where it depends on the binary packages Protobuf and RE2."""

from collections.abc import Callable, Mapping
from typing import Any

from kubus.runtime.process.logging import get_logger

LIBRARY = "google-re2"
LOG = get_logger("apiserver.cel")

SAMPLE_INPUT = {"i": 7, "s": "a,b", "l": [3, 1, 2], "m": {"a": 1}}
SAMPLES: Mapping[str, Any] = {  # expected results, with `o` set to SAMPLE_INPUT
    "o.i * 2 - 4 > 9.5 && o.s != 'x' || o.m.a == 2": True,
    "has(o.m.a) ? size(o.l) : int('7')": 3,
    "o.l.all(x, x > 0) && o.l.exists_one(x, x == 1)": True,
    "o.l.filter(x, x > 1).map(x, string(x))": ["3", "2"],
    "o.m.transformMap(k, v, v + 1)": {"a": 2},
    "duration('10s').getMilliseconds()": 10_000,
    "timestamp('2026-01-02T03:04:05Z').getHours('+01:00')": 4,
    "o.s.split(',').join('-').replace('b', 'c').indexOf('c')": 2,
    "'%d'.format([o.i])": "7",
    "o.s.matches('^[a-z]') && o.s.find('[b]') == 'b'": True,
    "o.?x.orValue(o.m.?a.optMap(v, v + 1).value())": 2,
    "sets.contains(o.l, [1]) && o.l.sort() == [1, 2, 3] && o.l.sum() == 6": True,
    "math.greatest(1, 2) + cel.bind(y, 1, y)": 3,
    "quantity('1Ki').asInteger() + ip('::1').family() + semver('1.2.3').minor()": 1032,
    "url('https://a:80/').getPort() + string(cidr('10.0.0.0/8').prefixLength())": "808",
    "format.dns1123Label().validate('a').hasValue()": False,
}


def evaluate_sample(expression: str) -> Any:
    """Evaluate an expression on SAMPLE_INPUT."""
    from kubus.cel.environment import dynamic_environment  # imported here, so that an ImportError fails the check

    return dynamic_environment("o").compile(expression).evaluate({"o": SAMPLE_INPUT})


def find_first_failure(evaluate: Callable[[str], Any], samples: Mapping[str, Any] = SAMPLES) -> str:
    """Evaluate the test expressions and describe the first that fails. Return "" if all give the right result."""
    for expression, value in samples.items():
        try:
            found = evaluate(expression)
        except Exception as error:  # noqa: BLE001 - a broken package can raise any exception
            return f"{expression!r} fails: {str(error).partition(chr(10))[0]}"
        if found != value:
            return f"{expression!r} is {found!r}, and should be {value!r}"
    return ""


def format_failure(fault: str) -> str:
    """Return an error message with the command that repairs the installation."""
    return f"CEL does not work here ({fault}): pip install --force-reinstall protobuf {LIBRARY}"


def run_self_check() -> str:
    """Return and log why expressions cannot be evaluated. Return "" if they can."""
    fault = find_first_failure(evaluate_sample)
    if not fault:
        return ""
    message = format_failure(fault)
    LOG.error("expressions cannot be evaluated", why=message)
    return message
