"""Lenient parsing of API timestamps, so that a missing or malformed one does not stop a controller."""

from kubus.api.meta import parse_time


def to_epoch_seconds(timestamp: str | None, default: float = 0.0) -> float:
    """Return an API timestamp as seconds since the epoch, or `default` if it is missing or invalid."""
    if not timestamp:
        return default
    try:
        return parse_time(timestamp)
    except ValueError:
        return default
