"""Parses the integers in queries and paths, with the errors of Kubernetes."""

from kubus.actors.apiserver.resources.validation.field import format_value
from kubus.api import errors
from kubus.api.integers import parse_digits, parse_int64

MAX_PORT = 65_535


def parse_port(text: str) -> int | None:
    """Parse a port number, or return None if the text is not one."""
    number = parse_digits(text)
    return number if number is not None and 0 < number <= MAX_PORT else None


def require_port(text: str) -> int:
    """Parse a port number. Raises ApiError (BadRequest) if the text is not one."""
    number = parse_port(text)
    if number is None:
        raise errors.bad_request(f'"{text[:64]}" is not a port')
    return number


def integer_error_message(function: str, text: str) -> str:
    """Return the error of a function of Go's strconv package for an invalid integer."""
    reason = "value out of range" if text.isascii() and text.isdigit() else "invalid syntax"
    return f"strconv.{function}: parsing {format_value(text)}: {reason}"


def parse_int_param(text: str) -> int | None:
    """Parse an integer parameter, or return None if it is empty. Raises ApiError (BadRequest) if it is invalid."""
    if not text:
        return None
    number = parse_int64(text)
    if number is None:
        raise errors.bad_request(integer_error_message("ParseInt", text))
    return number
