"""CEL functions return the values and errors of cel-go, which can differ from other implementations."""

import pytest

from kubus.cel.environment import dynamic_environment
from kubus.cel.errors import EvaluationError

ENV = dynamic_environment("o")
OBJECT = {"i": 7, "f": 2.5, "s": "a,b", "l": [3, 1, 2], "m": {"a": 1}, "big": 9007199254740993}
T = "timestamp('2026-03-01T23:30:05.123456789Z')"
D = "duration('10s')"


def no_text_of(kind: str) -> EvaluationError:
    return EvaluationError(f"type conversion error from 'string' to '{kind}'")


VALUES = {
    # duration accessors return the total, not a component
    f"{D}.getMilliseconds()": 10_000,
    f"{D}.getSeconds()": 10,
    "duration('1h30m').getHours()": 1,
    "duration('1h30m').getMinutes()": 90,
    "duration('-1500ms').getSeconds()": -1,
    "duration('1.5s').getMilliseconds()": 1_500,
    "duration('1h') == duration('60m')": True,
    "duration('1d1s') == duration('1s')": no_text_of("google.protobuf.Duration"),
    "duration('') == duration('0')": no_text_of("google.protobuf.Duration"),
    "string(duration('1h1m1.5s'))": "3661.5s",
    "string(duration('100us'))": "0.0001s",
    "string(duration('-2h'))": "-7200s",
    "int(duration('1us'))": 1_000,
    # timestamps, in UTC unless a time zone is named
    f"{T}.getFullYear()": 2026,
    f"{T}.getMonth()": 2,
    f"{T}.getDate()": 1,
    f"{T}.getDayOfMonth()": 0,
    f"{T}.getDayOfWeek()": 0,
    f"{T}.getDayOfYear()": 59,
    f"{T}.getHours()": 23,
    f"{T}.getMinutes()": 30,
    f"{T}.getSeconds()": 5,
    f"{T}.getMilliseconds()": 123,
    f"{T}.getHours('Europe/Berlin')": 0,
    f"{T}.getDate('Europe/Berlin')": 2,
    f"{T}.getDayOfWeek('Europe/Berlin')": 1,
    f"{T}.getMinutes('Asia/Kolkata')": 0,
    f"{T}.getHours('-02:30')": 21,
    f"{T}.getHours('02:00')": 1,
    f"{T}.getDate('America/Los_Angeles')": 1,
    f"{T}.getHours('Mars/Base')": EvaluationError("unknown time zone Mars/Base"),
    f"string({T})": "2026-03-01T23:30:05.123456789Z",
    "string(timestamp('2026-03-01T23:30:05.500+02:00'))": "2026-03-01T23:30:05.5+02:00",
    "timestamp('2026-03-01T23:30:05+02:00') == timestamp('2026-03-01T21:30:05Z')": True,
    "timestamp('0001-01-01T00:00:00Z').getFullYear()": 1,
    "int(timestamp('2009-02-13T23:31:30Z'))": 1_234_567_890,
    "string(timestamp(1234567890))": "2009-02-13T23:31:30Z",
    "timestamp('2026-02-30T00:00:00Z')": no_text_of("google.protobuf.Timestamp"),
    "timestamp('2026-01-01')": no_text_of("google.protobuf.Timestamp"),
    "timestamp('9999-12-31T23:59:59Z') + duration('1s')": EvaluationError("timestamp overflow"),
    # numbers and texts
    "int('-42')": -42,
    "int('+7')": 7,
    "int('7.0')": no_text_of("int"),
    "int(' 7')": no_text_of("int"),
    "int('9223372036854775808')": no_text_of("int"),
    "int(-2.9)": -2,
    "int(1e19)": EvaluationError("integer overflow"),
    "uint(-1)": EvaluationError("unsigned integer overflow"),
    "uint('3') == 3u": True,
    "double('1e3')": 1000.0,
    "double('x')": no_text_of("double"),
    "double('1e999')": no_text_of("double"),
    "string(1.5)": "1.5",
    "string(1.0)": "1",
    "string(-0.0045)": "-0.0045",
    "string(123456.0)": "123456",
    "string(1000000.0)": "1e+06",
    "string(123456789.5)": "1.234567895e+08",
    "string(0.00001)": "1e-05",
    "string(1.0 / 0.0)": "+Inf",
    "string(7u)": "7",
    "string(true)": "true",
    "string(b'abc')": "abc",
    "string(b'\\xff')": EvaluationError("invalid UTF-8 in bytes, cannot convert to string"),
    "string(ip('10.0.0.1'))": "10.0.0.1",
    "bool('t') && bool('1') && !bool('FALSE')": True,
    "bool('yes')": no_text_of("bool"),
    "size(bytes('ö'))": 2,
    "size('öö')": 2,
    "7 / 0": EvaluationError("division by zero"),
    "7 % 0": EvaluationError("modulus by zero"),
    "-7 / 2": -3,
    "-7 % 2": -1,
    "9223372036854775807 + 1": EvaluationError("integer overflow"),
    "1u - 2u": EvaluationError("unsigned integer overflow"),
    "o.i + o.s": EvaluationError("no such overload"),
    "o.i.matches('7')": EvaluationError("no such overload: matches(int, string)"),
    "o.x": EvaluationError("no such key: x"),
    "o.i.x": EvaluationError("no such key: x"),
    "has(o.i.x)": False,
    "o.l[3]": EvaluationError("index out of bounds: 3"),
    "o.i == 7.0": True,
    "o.big < 9007199254740992.0": False,
    # texts
    "'a1b'.matches('[0-9]')": True,
    "'a1b'.matches('^[0-9]$')": False,
    "'tacocat'.charAt(7)": "",
    "'tacocat'.charAt(8)": EvaluationError("index out of range: 8"),
    "'tacocat'.indexOf('a', 3)": 5,
    "'tacocat'.indexOf('', 3)": 3,
    "'tacocat'.indexOf('a', 30)": -1,
    "'tacocat'.indexOf('a', -1)": EvaluationError("index out of range: -1"),
    "'tacocat'.lastIndexOf('a', 3)": 1,
    "'tacocat'.lastIndexOf('')": 7,
    "'ta©o©αT'.lastIndexOf('©')": 4,
    "'abc'.substring(1, 2)": "b",
    "'abc'.substring(2, 1)": EvaluationError("invalid substring range. start: 2, end: 1"),
    "'abc'.substring(4)": EvaluationError("index out of range: 4"),
    "'a,b,c'.split(',', 2)": ["a", "b,c"],
    "'a,b,c'.split(',', 0)": [],
    "'abc'.split('', 2)": ["a", "bc"],
    "'aaa'.replace('a', 'b', 2)": "bba",
    "'ab'.replace('', '-')": "-a-b-",
    "' \\u00a0\\u2003a\\u0085 '.trim()": "a",
    "'\\u001ca'.trim()": "\x1ca",
    "'TÄCO'.lowerAscii()": "tÄco",
    "['a', 'b'].join('-')": "a-b",
    "strings.quote('a\"b\\n')": '"a\\"b\\n"',
    "'%s is %d, %s'.format(['a', 2, [1.5, 'x', null]])": 'a is 2, [1.500000, "x", null]',
    "'%.2f %e'.format([12345.678, 1052.032911275])": "12,345.68 1.052033×10⁰³",
    "'%x %X %o %b %%'.format([255, 'az', 8, true])": "ff 617A 10 1 %",
    "'%s'.format([{'b': duration('1s'), 'a': 1}])": '{"a":1, "b":duration("1s")}',
    "'%d'.format(['a'])": EvaluationError(
        "error during formatting: decimal clause can only be used on integers, was given string"
    ),
    "'%d %d'.format([1])": EvaluationError("index 1 out of range"),
    "'%y'.format([1])": EvaluationError('could not parse formatting clause: unrecognized formatting clause "y"'),
    # lists, sets and maps
    "o.l.sort()": [1, 2, 3],
    "o.l.sortBy(x, -x)": [3, 2, 1],
    "[1, 1, 2].distinct()": [1, 2],
    "[[1], [2]].flatten()": [1, 2],
    "o.l.slice(1, 4)": EvaluationError("cannot slice(1, 4), list is length 3"),
    "lists.range(3)": [0, 1, 2],
    "o.l.reverse()": [2, 1, 3],
    "o.l.indexOf(1)": 1,
    "o.l.lastIndexOf(9)": -1,
    "o.l.sum() + o.l.max() - o.l.min()": 8,
    "[].max()": EvaluationError("max called on empty list"),
    "sets.contains([1, 2], [dyn(2.0)])": True,
    "sets.equivalent([1, 1], [1])": True,
    "sets.intersects([1], [])": False,
    "{'a': 1}.transformMap(k, v, v + 1)": {"a": 2},
    "['x', 'x'].transformMapEntry(i, v, {v: i})": EvaluationError("insert failed: key x already exists"),
    # optionals
    "o.?x.orValue('none')": "none",
    "o.?x.value()": EvaluationError("optional.none() dereference"),
    "o.?m.?a.optMap(v, v + 1).value()": 2,
    # Kubernetes' own
    "quantity('1536Mi').asInteger()": 1_610_612_736,
    "quantity('1.5Ki').isInteger()": False,
    "quantity('1.5Ki') == quantity('1536')": True,
    "quantity('50M').add(quantity('20k')).compareTo(quantity('50020k'))": 0,
    "quantity('1k') == quantity('1000')": True,
    "cidr('10.1.2.3/8').masked().containsIP('10.9.9.9')": True,
    "ip('::1').family()": 6,
    "ip('fe80::1').isLinkLocalUnicast()": True,
    "url('https://example.com:80/a b?k=v').getEscapedPath()": "/a%20b",
    "url('https://example.com:80/').getHost()": "example.com:80",
    "semver('1.2.3').isLessThan(semver('1.10.0'))": True,
    "isSemver('v1.0')": False,
    "semver('v1.2', true).minor()": 2,
    "'abc 123'.find('[0-9]+')": "123",
    "'1, 2, 3'.findAll('[0-9]+', 2)": ["1", "2"],
    "!format.dns1123Label().validate('a-b').hasValue()": True,
}  # fmt: skip


@pytest.mark.parametrize("expression", VALUES)
def test_values_are_those_of_kubernetes(expression):
    wanted = VALUES[expression]
    if isinstance(wanted, EvaluationError):
        with pytest.raises(EvaluationError) as raised:
            ENV.compile(expression).evaluate({"o": OBJECT})
        assert str(raised.value) == str(wanted)
        return
    found = ENV.compile(expression).evaluate({"o": OBJECT})
    assert found == wanted and type(found) is type(wanted)
