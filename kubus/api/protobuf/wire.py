"""Encode the primitives of the Protobuf wire format: varints and length-delimited fields."""

VARINT, FIXED64, BYTES = 0, 1, 2  # wire types

_SINGLE_BYTE_VARINTS = tuple(bytes([number]) for number in range(0x80))


def varint(number: int) -> bytes:
    """Encode a non-negative integer as a varint: seven bits per byte, least significant first."""
    if number < 0x80:
        return _SINGLE_BYTE_VARINTS[number]
    out = bytearray()
    while number > 0x7F:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    out.append(number)
    return bytes(out)


def delimited(number: int, data: bytes) -> bytes:
    """Encode `data` as a length-delimited field with the given field number."""
    return b"%b%b%b" % (varint(number << 3 | BYTES), varint(len(data)), data)
