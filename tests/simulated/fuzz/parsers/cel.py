"""A CEL expression: Kubus compiles the text, evaluates the checked tree and implements the functions."""

from kubus.cel.environment import dynamic_environment
from kubus.cel.errors import CelError

OBJECT = {"name": "web-1", "n": 3, "f": 1.5, "list": [3, 1, 2], "map": {"a": "x", "b": None}, "empty": ""}
EXPRESSIONS = [
    "o.n * 2 - 7 / o.n % 2 > 0 || !has(o.map.a) ? -o.f : double(o.n)",
    "o.list.filter(x, x > 1).map(x, [x, uint(x)]).exists_one(p, p[0] in o.list)",
    "o.map.all(k, v, k.size() == 1) && o.?map.?c.orValue('') == ''",
    "o.name.split('-', 2).join('/').upperAscii().replace('W', 'w', 1).substring(1, 3).indexOf('B', 0)",
    "o.name.charAt(2) + o.name.trim().lowerAscii() + strings.quote(o.name)",
    "'%s %d %.2f %e %x %b %o'.format([o.list, o.n, o.f, 2.5, 255, 5, 8])",
    "o.name.matches('^[a-z]+-\\\\d$') && o.name.findAll('[a-z]', 2).size() == 2 && o.name.find('b') == 'b'",
    "o.list.isSorted() || o.list.sum() + o.list.min() + o.list.lastIndexOf(2) > 0",
    "sets.contains(o.list, [1]) && lists.range(3).slice(0, 2).reverse().distinct().sort() == [0, 1]",
    "quantity('1.5Gi').add(quantity('12e3')).sub(5).asApproximateFloat() > 1.0 && isQuantity('100m')",
    "url('https://user@example.org:8443/a%20b?x=1&y=2').getQuery()['x'][0] + url('https://[::1]:80/').getPort()",
    "cidr('10.0.0.0/8').containsIP(ip('10.1.2.3')) && ip('2001:db8::1').family() == 6",
    "semver('1.2.3-rc.1+build').compareTo(semver('v1.02', true)) + semver('2.0.0').major()",
    "(timestamp('2024-02-29T12:00:00.5+01:00') + duration('1h30m1.5s')).getDayOfYear('Europe/Berlin')",
    "string(timestamp(1700000000) - timestamp('2020-01-01T00:00:00Z')) + string(timestamp(0).getHours('-08:00'))",
    "int('42') + int(2.5) + int(uint('7')) + size(bytes(string(b'\\x61'))) + int(double('1e3'))",
    "format.dns1123Label().validate(o.name).hasValue() || format.named('uuid').value().validate('x').hasValue()",
    "{'a': 1, 2: [true, null]}[2][0] && type(o.f) == double && bool('true')",
]


def seeds() -> list[bytes]:
    return [expression.encode() for expression in EXPRESSIONS]


def run(data: bytes) -> bool:
    try:
        dynamic_environment("o").compile(data.decode(errors="ignore")).evaluate({"o": OBJECT})
    except CelError:
        return False
    return True
