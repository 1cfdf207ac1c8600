"""Values that a CEL rule reads from an object: quantities, URLs, times, patterns and format strings.

Most mutations of an expression do not compile, so this target keeps the expressions fixed. The first byte selects one.
The next eight bytes are the integer `n` and the double `f`, and the rest is the string `s`.
"""

import struct

from kubus.cel.environment import dynamic_environment
from kubus.cel.errors import CelError

SAMPLES = [  # an expression, and a value of `s` that it accepts
    ("[quantity(s).add(n).sign(), quantity(s).asApproximateFloat(), quantity(s).isInteger()]", "1.5Gi"),
    ("quantity(s).sub(quantity('1e3')).asInteger()", "12e3"),
    ("[url(s).getQuery(), url(s).getPort(), url(s).getEscapedPath(), url(s).getHostname()]", "https://u@[::1]:8/a?x=1"),
    ("[string(cidr(s).masked()), cidr(s).prefixLength(), cidr(s).containsIP('10.0.0.1')]", "10.0.0.0/8"),
    ("[string(ip(s)), ip.isCanonical(s), ip(s).isGlobalUnicast()]", "2001:db8::1"),
    ("[semver(s, true).major(), semver(s).compareTo(semver('1.2.3-rc.2'))]", "1.2.3-rc.1+build"),
    ("[string(timestamp(s)), int(timestamp(s)), timestamp(s).getDayOfYear('+14:00')]", "2024-02-29T12:00:00.5+01:00"),
    ("[timestamp(n).getHours(s), string(timestamp(n) - timestamp(0))]", "Europe/Berlin"),
    ("[timestamp(0).getMinutes(s)]", "-08:30"),
    ("[string(duration(s)), duration(s).getSeconds(), string(timestamp(n) + duration(s))]", "1h30m1.5s"),
    ("[int(s), uint(s), int(f), uint(f)]", "42"),
    ("[double(s), string(double(s)), string(f), int(double(s)), double(n) / f]", "1e3"),
    ("s.format([n, f, [s, {n: f}], f])", "%d %.2f %s %e"),
    ("s.format([n, n, s, n])", "%x %b %X %o"),
    ("['a-1'.matches(s), 'a-1 b-2'.findAll(s, n), 'a-1'.find(s)]", "(?i)[a-z]+-\\d{1,2}"),
    ("[s.substring(n), s.charAt(n), s.indexOf('b', n), s.lastIndexOf('', n)]", "abcabc"),
    ("[s.split('', n), s.replace('', s, n), strings.quote(s), string(bytes(s)), s.trim()]", " abc "),
    ("[lists.range(n).size(), [1, 2, 3].slice(0, n), [[1], [2]].flatten(n), [1, 2, 3][n]]", ""),
    ("[n * n, -n, n / (n - 1), n % (n - 1), uint(n) - 1u, [n, n].sum(), [f, f].max(), {n: 1}[n]]", ""),
    ("['uri', 'uuid', 'byte', 'date', 'datetime', 'qualifiedName'].map(x, format.named(x).value().validate(s))", "a"),
]
HEADER = struct.Struct("<Bq")


def seeds() -> list[bytes]:
    return [HEADER.pack(number, 2) + text.encode() for number, (_, text) in enumerate(SAMPLES)]


def run(data: bytes) -> bool:
    if len(data) < HEADER.size:
        return False
    number, integer = HEADER.unpack_from(data)
    (double,) = struct.unpack_from("<d", data, 1)
    variables = {"n": integer, "f": double, "s": data[HEADER.size :].decode(errors="ignore")}
    try:
        dynamic_environment(*variables).compile(SAMPLES[number % len(SAMPLES)][0]).evaluate(variables)
    except CelError:
        return False
    return True
