"""A new CEL rule: Kubus parses it, checks it against a schema, checks its literals and estimates its cost."""

from kubus.cel import declared, literal_checks
from kubus.cel.cost import cost
from kubus.cel.declared import ANY_STRING, ANYTHING, Declared, list_of, map_of
from kubus.cel.errors import CompileError
from kubus.cel.typecheck import checking_environment

PORT = Declared(declared.OBJECT, fields={"name": ANY_STRING, "number": Declared(declared.INT)})
SPEC = Declared(declared.OBJECT, fields={"ports": list_of(PORT), "groups": map_of(list_of(PORT)), "any": ANYTHING})
ENVIRONMENT = checking_environment({"self": SPEC, "oldSelf": Declared(declared.OPTIONAL, element=SPEC)})
EXPRESSIONS = [
    "self.ports.all(p, self.ports.exists_one(q, p.name == q.name)) || !has(self.any.a) // unique",
    "oldSelf.optMap(o, o.ports).orValue([]).sortBy(p, -p.number) == self.groups['a']",
    "self.groups.transformMap(k, v, k != '', v.filter(p, p.number in [0x50, 443,]))",
    "[?self.groups[?'a'], [], dyn(null)] + [{?1u: self.?any}, {}]",
    "cel.bind(x, [], x + [[]] == [[.5e1]] ? type(x) : google.protobuf.Duration)",
    r"""'\x41\101\u00e4\n' + r'\d' + '''a'b''' + string(b"\377".size()) + self.any.`a-b`""",
    "google.protobuf.Int64Value{value: math.least(1, 2, -9223372036854775808)}",
]


def seeds() -> list[bytes]:
    return [expression.encode() for expression in EXPRESSIONS]


def run(data: bytes) -> bool:
    source = data.decode(errors="ignore")
    try:
        serialized = ENVIRONMENT.compile(source).serialized()
    except CompileError:
        return False
    literal_checks.find_error(source, serialized)
    cost.estimate(serialized, {"self": SPEC})
    return True
