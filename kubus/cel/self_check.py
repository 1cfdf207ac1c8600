"""Check that the installed cel-expr-python works in this process.

The library is immature, and a release can reject valid expressions. One sample expression of each kind is therefore
evaluated on first use, which takes a few milliseconds. A failure is reported in the log, by `kubus doctor`, and to
clients that submit objects with expressions. An API server with stored expressions runs the check at startup.
"""

from collections.abc import Callable, Mapping
from functools import cache
from importlib.metadata import PackageNotFoundError, requires, version
from typing import Any

from kubus.runtime.process.logging import get_logger

LIBRARY = "cel-expr-python"
LOG = get_logger("apiserver.cel")

SAMPLE_INPUT = {"i": 7, "s": "a,b", "l": [3, 1, 2], "m": {"a": 1}}
SAMPLES: Mapping[str, Any] = {  # expected results, with `o` set to GIVEN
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
    """Evaluate one of the CEL expressions that test whether the installed cel-expr-python works."""
    return _sample_evaluator()(expression)


@cache
def _sample_evaluator() -> Callable[[str], Any]:
    """Return a function that evaluates the self-check's CEL expressions. Raises ImportError without cel-expr-python."""
    from cel_expr_python import cel

    from kubus.cel.evaluation.call_rewriter import rewrite_calls
    from kubus.cel.evaluation.interpreter import Interpreter
    from kubus.cel.program import Checker, Program

    create_checker = cache(lambda: Checker({"o": cel.Type.DYN}))  # on first use, so that a failure names the sample

    def evaluate(expression: str) -> Any:
        compiled = create_checker().compile(rewrite_calls(expression))
        return Program(expression, compiled, Interpreter(frozenset("o"), False)).evaluate({"o": SAMPLE_INPUT})

    return evaluate


def find_first_failure(evaluate: Callable[[str], Any], samples: Mapping[str, Any] = SAMPLES) -> str:
    """Evaluate the test expressions and describe the first that fails. Return "" if all give the right result."""
    for expression, value in samples.items():
        try:
            found = evaluate(expression)
        except Exception as error:  # noqa: BLE001 - the library can raise any exception
            return f"{expression!r} fails: {str(error).partition(chr(10))[0]}"
        if found != value:
            return f"{expression!r} is {found!r}, and should be {value!r}"
    return ""


def format_failure(fault: str) -> str:
    """Return an error message that names the installed library version and the command that fixes it."""
    try:
        installed = version(LIBRARY)
    except PackageNotFoundError:
        installed = "(not installed)"
    return f"{LIBRARY} {installed} does not work here ({fault}): pip install '{_version_requirement()}'"


def _version_requirement() -> str:
    """Return the version requirement that Kubus declares for cel-expr-python."""
    try:
        requirements = requires("kubus") or []
    except PackageNotFoundError:  # running from a source checkout
        requirements = []
    return next((one for one in requirements if one.startswith(LIBRARY)), LIBRARY)


@cache
def run_self_check() -> str:
    """Return why expressions cannot be evaluated, or "" if they can. The check runs once and logs any failure."""
    try:
        fault = find_first_failure(_sample_evaluator())
    except ImportError as error:
        fault = str(error)
    if not fault:
        return ""
    message = format_failure(fault)
    LOG.error("expressions cannot be evaluated", why=message)
    return message


# Former names, kept for compatibility.
GIVEN = SAMPLE_INPUT
first_fault = find_first_failure
explained = format_failure
problem = run_self_check
