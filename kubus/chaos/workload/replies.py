"""Recognizes the errors that a function returns, or a command prints, instead of failing.

Some results are errors by their type. Any other reply to a write is compared with the replies to the self-test's
writes, of which reads have shown which took effect.
"""

import re
from collections.abc import Iterable, Sequence
from typing import NamedTuple

MAX_REPLY_LENGTH = 1000  # an error is at the beginning, and every write pays for the comparison
ERROR_WORDS = re.compile(
    r"\b(\w*error|err|\w*exception|fail\w*|fatal|false|denied|refused|rejected|unavailable|unable|cannot|not|no"
    r"|timeout|timed|read-?only|busy|loading|moved|bad)\b",
    re.IGNORECASE,
)
SUCCESS_STATUSES, ERROR_STATUSES = range(200, 300), range(400, 600)
# These stand for kinds of words, and cannot be words themselves.
ANY_WORD, NUMBER, LEADING_ZERO, HTTP_SUCCESS = "<word>", "<number>", "<0>", "<2xx>"
_WORD, _DIGIT = re.compile(r"\w+(?:[.-]\w+)*"), re.compile(r"\d")


class CallError(Exception):
    """The function has raised or returned an error or did not return in time, or its process died."""


class StatusError(CallError):
    """An exit status or an HTTP status, which `Workload.failures` can list."""

    def __init__(self, kind: str, status: int, output: str = "") -> None:
        super().__init__(f"{kind} status {status}" + (output and f": {output}"))
        self.status = status


def http_status_of(result: object) -> int | None:
    """Return the status of a response of any common HTTP client."""
    for name in ("status_code", "status", "code"):
        if isinstance(status := getattr(result, name, None), int) and 200 <= status < 600:
            return int(status)
    return None


def raise_returned_error(result: object) -> None:
    """Raise a returned exception, or StatusError for a process or an HTTP response that has failed."""
    if isinstance(result, Exception):
        raise result
    if isinstance(status := getattr(result, "returncode", None), int) and status:
        raise StatusError("exit", status, _text_of(getattr(result, "stderr", None)))
    if (status := http_status_of(result) or 0) in ERROR_STATUSES:
        raise StatusError("HTTP", status)


class Reply(NamedTuple):
    """What a write has returned, and the status of its last HTTP response, if that is known."""

    text: str
    status: int | None = None

    @classmethod
    def of(cls, result: object, status: int | None) -> Reply:
        return cls(_text_of(getattr(result, "stdout", result)), http_status_of(result) or status)

    def __str__(self) -> str:
        return (f"{self.text!r:.100}" if self.text else "nothing") + (f" (HTTP {self.status})" if self.status else "")

    @property
    def has_error_status(self) -> bool:
        """Whether this is, or has, an HTTP error or the wait status of a failed process."""
        number = int(self.text) if self.text.isdecimal() else 0
        return (self.status or number) in ERROR_STATUSES or number in range(256, 2**16, 256)

    def features(self) -> frozenset[str]:
        """Return the words, without the numbers and IDs that differ between two successes."""
        if not (words := _WORD.findall(self.text.lower())):
            return frozenset()
        features = {ANY_WORD, *(NUMBER if _DIGIT.search(word) else word for word in words)}
        if words[0] == "0":
            features = features - {NUMBER} | {LEADING_ZERO}
        if not {"200", "201", "204"}.isdisjoint(words) or words == ["202"]:
            features.add(HTTP_SUCCESS)
        return frozenset(features)


def _text_of(result: object) -> str:
    if isinstance(result, bytes):
        result = result.decode(errors="replace")
    is_data = isinstance(result, str | int | float | dict | list | tuple)
    return "" if result is None else (str(result) if is_data else type(result).__name__).strip()[:MAX_REPLY_LENGTH]


class ReplyPattern(NamedTuple):
    """What the replies to successful writes look like."""

    required: frozenset[str] = frozenset()  # the features of all of them
    allowed: frozenset[str] = frozenset()  # those of any
    statuses: frozenset[int | None] = frozenset()
    refusals: frozenset[frozenset[str]] = frozenset()  # the features of replies to writes that had no effect

    @classmethod
    def learn(cls, successes: Sequence[Reply], refusals: Iterable[Reply] = ()) -> ReplyPattern:
        first, *others = (reply.features() for reply in successes)
        statuses = frozenset(reply.status for reply in successes)
        return cls(
            first.intersection(*others), first.union(*others), statuses, frozenset(map(Reply.features, refusals))
        )

    def matches(self, reply: Reply) -> bool:
        """Return True for a success, and False for a reply whose meaning is unclear. Raises CallError for an error."""
        if reply.status and reply.status not in SUCCESS_STATUSES and reply.status not in self.statuses:
            raise StatusError("HTTP", reply.status, reply.text)
        features = reply.features()
        lacking, added = self.required - features, features - self.allowed
        is_familiar = not lacking and bool(self.allowed or not added)
        if (
            lacking & {ANY_WORD, LEADING_ZERO, HTTP_SUCCESS}
            or any(map(ERROR_WORDS.fullmatch, added))
            or (not is_familiar and (features in self.refusals or reply.has_error_status))
        ):
            raise CallError(f"write returned an error: {reply}")
        return is_familiar
