"""Checks for the string formats that Kubernetes validates. Other formats are ignored. Each runs in linear time."""

import contextlib
import datetime
import ipaddress
import re
import unicodedata
from collections.abc import Callable, Iterator
from contextvars import ContextVar

from kubus.api import features, names
from kubus.api.durations import MAX_DURATION_NS, parse_duration_ns
from kubus.api.integers import parse_digits

MAX_CHECKED_LENGTH = 4096  # in characters; longer strings are invalid in every format except base64

# Kubernetes allows only one hyphen in a name without dots, and only letters in a top-level domain. "a" stands for any
# letter, and "0" for any digit or symbol.
_match_hostname = re.compile(r"[a0]-?[a0]{0,62}|(?:[a0](?:[a0-]{0,61}[a0])?\.)+a{2,63}").fullmatch
_EMAIL_ATOM = r'[^\x00-\x20\x7f"(),.:;<>@\[\]\\]++'
_EMAIL_QUOTED_STRING = r'"(?:[^"\\]|\\.)++"'
_EMAIL_ADDRESS = rf"(?:{_EMAIL_ATOM}(?:\.{_EMAIL_ATOM})*+|{_EMAIL_QUOTED_STRING})@{_EMAIL_ATOM}(?:\.{_EMAIL_ATOM})*+"
_match_email = re.compile(
    rf" *+(?:{_EMAIL_ADDRESS}|(?:{_EMAIL_ATOM}|{_EMAIL_QUOTED_STRING}|[ .])*+<{_EMAIL_ADDRESS}>) *+(?:\([^()]*+\) *+)?"
).fullmatch
_match_date = re.compile(r"(\d{4})-(\d\d)-(\d\d)", re.ASCII).fullmatch
_match_time = re.compile(r"[Tt](?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d(?:.\d+)?(?:[Zz]|[+-]\d\d:\d\d)", re.ASCII).fullmatch
_match_uri = re.compile(
    r"\*|(?:[a-z][a-z\d+.-]*:(?://(?:[^/?]*@)?([^/?]*)|[^/].*)?|(?=/))(/[^?]*)?(?:\?.*)?", re.I
).fullmatch
_URI_HOST = re.compile(r"(?:\[[^]]*]|[^ :#\\^`{|}]*)(?::\d*)?").fullmatch
_BASE64 = re.compile(r"[A-Za-z0-9+/]++={0,2}").fullmatch
_NUMBER_AND_WORD = re.compile(r"(?<!\d)(\d++)\s*+([A-Za-zµ]+)", re.ASCII)
_HEX_PAIR = "[0-9A-Fa-f]{2}"
_match_mac = re.compile(
    rf"{_HEX_PAIR}([:-]){_HEX_PAIR}(?:\1{_HEX_PAIR})*|(?:{_HEX_PAIR}{_HEX_PAIR}\.)+{_HEX_PAIR}{_HEX_PAIR}"
).fullmatch
_UNIT_WORDS = {
    r"ns|nano.*": 1, r"us|µs|micro.*": 1_000, r"ms|milli.*": 10**6, r"s|sec.*": 10**9, r"m|min.*": 60 * 10**9,
    r"h|hr|hour.*": 3600 * 10**9, r"d|day.*": 86_400 * 10**9, r"w|wk|week.*": 7 * 86_400 * 10**9,
}  # fmt: skip
_COLOR_LEVEL = r"\s*(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)\s*"
_CARD_NUMBER = re.compile(
    r"4\d{12}(?:\d{3})?|5[1-5]\d{14}|6(?:011|5\d\d)\d{12}|3[47]\d{13}|3(?:0[0-5]|[68]\d)\d{11}|(?:2131|1800|35\d{3})\d{11}"
).fullmatch


def duration_ns(text: str) -> int:
    """Return a duration such as 1h30m or "2 weeks" in nanoseconds. Raises ValueError.

    As in Kubernetes, text around the numbers and their units is ignored, so P1D is one day.
    """
    try:
        return parse_duration_ns(text)
    except ValueError:
        pairs = _NUMBER_AND_WORD.findall(text)
        parts = [int(n) * ns for n, word in pairs for unit, ns in _UNIT_WORDS.items() if re.fullmatch(unit, word, re.I)]
        if not parts:
            raise
        return min(sum(parts), MAX_DURATION_NS)


def _is_duration(text: str) -> bool:
    duration_ns(text)
    return True


def _is_date(text: str) -> bool:
    found = _match_date(text)
    return bool(found and datetime.date(int(found[1]) or 400, int(found[2]), int(found[3])))  # year 0 is a leap year


def _is_date_time(text: str) -> bool:
    return _is_date(text[:10]) and _match_time(text[10:]) is not None


def parse_date_time(text: str) -> datetime.datetime:
    """Parse a timestamp, also in the laxer forms that stored objects may have. Raises ValueError if it is malformed."""
    moment = datetime.datetime.fromisoformat(text.upper())
    return moment if moment.tzinfo else moment.replace(tzinfo=datetime.UTC)


def _is_hostname(text: str) -> bool:
    classes = "".join(
        "a" if c.isalpha() else "0" if c in "0123456789" or unicodedata.category(c)[0] == "S" else c for c in text
    )
    return len(text.encode()) <= 255 and _match_hostname(classes) is not None


def _without_leading_zeros(text: str) -> str:
    return re.sub(r"(?<![0-9A-Fa-f])0+(?=[0-9A-Fa-f])", "", text)


def _is_ip_address(text: str) -> bool:
    return "%" not in text and bool(ipaddress.ip_address(text))


def _is_cidr(text: str) -> bool:
    address, _, length = _without_leading_zeros(text).partition("/")
    bits = parse_digits(length)
    return _is_ip_address(address) and bits is not None and bits <= (128 if ":" in address else 32)


def _is_mac(text: str) -> bool:
    return _match_mac(text) is not None and len(re.sub("[:.-]", "", text)) in (12, 16, 40)


def _make_uuid_check(version: str = "[0-9a-f]", variant: str = "[0-9a-f]") -> Callable[[str], bool]:
    return _make_regex_check(f"(?i)H{{8}}-?H{{4}}-?{version}H{{3}}-?{variant}H{{3}}-?H{{12}}".replace("H", "[0-9a-f]"))


def _is_uri(text: str) -> bool:
    """Return whether the text is an absolute URI or an absolute path."""
    found = None if re.search(r"[\x00-\x1f\x7f]", text) else _match_uri(text)
    return bool(found and _URI_HOST(found[1] or "") and not re.search("%(?![0-9A-Fa-f]{2})", found[2] or ""))


def _make_regex_check(pattern: str) -> Callable[[str], bool]:
    found = re.compile(pattern, re.ASCII).fullmatch
    return lambda text: found(text) is not None


def _is_isbn(text: str) -> bool:
    digits = text.replace("-", "").replace(" ", "")
    if not digits.isascii():
        return False
    if len(digits) == 13 and digits.isdigit():
        return sum(int(d) * (3 if i % 2 else 1) for i, d in enumerate(digits)) % 10 == 0
    if len(digits) != 10 or not digits[:9].isdigit() or digits[9] not in "0123456789X":
        return False
    return sum((10 if d == "X" else int(d)) * (10 - i) for i, d in enumerate(digits)) % 11 == 0


def _is_credit_card(text: str) -> bool:
    digits = re.sub("[^0-9]", "", text)
    if not _CARD_NUMBER(digits):
        return False
    doubled = (int(d) * (2 if i % 2 else 1) for i, d in enumerate(reversed(digits)))
    return sum(d - 9 if d > 9 else d for d in doubled) % 10 == 0


_CHECKS_BY_FORMAT: dict[str, Callable[[str], bool]] = {
    "bsonobjectid": _make_regex_check(r"[0-9a-fA-F]{24}"),
    "uri": _is_uri,
    "email": lambda text: _match_email(text) is not None,
    "hostname": _is_hostname,
    "ipv4": lambda text: "." in text and _is_ip_address(_without_leading_zeros(text)),
    "ipv6": lambda text: ":" in text and _is_ip_address(text),
    "cidr": _is_cidr,
    "mac": _is_mac,
    "uuid": _make_uuid_check(),
    "uuid3": _make_uuid_check("3"),
    "uuid4": _make_uuid_check("4", "[89ab]"),
    "uuid5": _make_uuid_check("5", "[89ab]"),
    "isbn": _is_isbn,
    "isbn10": lambda text: len(text.replace("-", "").replace(" ", "")) == 10 and _is_isbn(text),
    "isbn13": lambda text: len(text.replace("-", "").replace(" ", "")) == 13 and _is_isbn(text),
    "creditcard": _is_credit_card,
    "ssn": _make_regex_check(r"\d{3}[- ]\d{2}[- ]\d{4}"),
    "hexcolor": _make_regex_check(r"#?(?:[0-9a-fA-F]{3}|[0-9a-fA-F]{6})"),
    "rgbcolor": _make_regex_check(rf"rgb\({_COLOR_LEVEL},{_COLOR_LEVEL},{_COLOR_LEVEL}\)"),
    "byte": lambda text: len(text) % 4 == 0 and _BASE64(text) is not None,
    "k8s-short-name": lambda text: not names.dns_label(text),
    "k8s-long-name": lambda text: not names.dns_subdomain(text),
    "date": _is_date,
    "duration": _is_duration,
    "date-time": _is_date_time,
    "datetime": _is_date_time,
}
KNOWN_FORMATS = frozenset(_CHECKS_BY_FORMAT)


_NUMBER_FORMATS = {"integer": ("int32", "int64"), "number": ("float", "double")}
_name_formats_feature = ContextVar("name_formats_feature", default="CustomResourceNameFormats")


def is_recognized(name: str, schema_type: str) -> bool:
    """Return whether Kubernetes keeps a format for validation. It warns about the other formats, and ignores them."""
    if not features.enabled("CustomResourceFormatsByType"):
        schema_type = "string"
    if schema_type != "string" and not features.enabled("CustomResourceIntegerRanges"):
        return True
    if schema_type not in ("", "string"):
        return name in _NUMBER_FORMATS.get(schema_type, ())
    if name.startswith("k8s-") and not features.enabled("CustomResourceNameFormats"):
        return False
    return name in KNOWN_FORMATS or name == "password"


@contextlib.contextmanager
def validating_default() -> Iterator[None]:
    """Kubernetes checks a new format in a CRD's defaults one version earlier than in objects."""
    token = _name_formats_feature.set("CustomResourceDefaultNameFormats")
    try:
        yield
    finally:
        _name_formats_feature.reset(token)


def has_format(text: str, name: str) -> bool:
    """Return whether the string is valid in the format `name`, which must be in KNOWN_FORMATS."""
    if name.startswith("k8s-") and not features.enabled(_name_formats_feature.get()):
        return True
    if len(text) > MAX_CHECKED_LENGTH and name != "byte":
        return False
    try:
        return _CHECKS_BY_FORMAT[name](text)
    except ValueError:
        return False
