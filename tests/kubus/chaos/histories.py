"""Operations and generated histories for the tests of the checks and of the report."""

import random

from kubus.chaos.history.operations import Kind, Operation, Status


def operation(kind, value, start_s, end_s=None, key="k", status=None, **fields) -> Operation:
    """Return an acknowledged operation, or one with an unknown outcome if it has no end."""
    status = status or (Status.UNKNOWN if end_s is None else Status.ACKNOWLEDGED)
    return Operation(kind, key, value, status, start_s, start_s if end_s is None else end_s, **fields)


def write(value, *times, **fields) -> Operation:
    return operation(Kind.WRITE, value, *times, **fields)


def read(value, *times, **fields) -> Operation:
    return operation(Kind.READ, value, *times, **fields)


def cas(expected, new, *times, **fields) -> Operation:
    return operation(Kind.CAS, new, *times, expected=expected, **fields)


def correct_register(rng: random.Random, length: int, kinds: list[Kind], unknown_share: float) -> list[Operation]:
    """Return overlapping operations of a correct register. Half of the unknown ones take effect."""
    value, operations = None, []
    for now in range(length):
        is_unknown = rng.random() < unknown_share
        times = now - rng.random() * (30 if is_unknown else 4), None if is_unknown else now + rng.random() * 4
        takes_effect = not is_unknown or rng.random() < 0.5
        match rng.choice(kinds):
            case Kind.READ:
                operations.append(read(value, *times))
                continue
            case Kind.WRITE:
                operations.append(write(now, *times))
            case Kind.CAS:
                expected = rng.choice([value, now - 2])
                takes_effect &= expected == value
                operations.append(cas(expected, now, *times, swapped=is_unknown or takes_effect))
        value = now if takes_effect else value
    return operations
