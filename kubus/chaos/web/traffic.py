"""The description of steady HTTP traffic."""

import re
from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass, field, replace
from urllib.parse import quote, urlsplit

MIN_RATE = 5  # fewer requests could all miss a Pod that refuses them for the whole endpoint lag
MAX_RATE = 1000  # half of them need a new connection, and so a local port for a minute
MAX_TIMEOUT_S = 300
IDEMPOTENT_METHODS = ("GET", "HEAD", "OPTIONS", "PUT", "DELETE")  # a client may repeat these (RFC 9110, section 9.2.2)
METHODS = (*IDEMPOTENT_METHODS, "POST", "PATCH")


@dataclass(frozen=True)
class Traffic:
    """HTTP requests at a fixed `rate` per second, alternately on new and kept-alive connections.

    The host of `url` is a Service or the host of an Ingress. A request is dropped unless it gets a whole response with
    a status below 400 within `timeout_s`. A test tolerates `max_error_percent` of such requests.
    Each request has the same `method`, `headers` and `body`, which is sent as UTF-8. Raises ValueError.
    """

    url: str
    _: KW_ONLY
    rate: float = 50.0
    timeout_s: float = 10.0
    max_error_percent: float = 0.0
    headers: Mapping[str, str] = field(default_factory=dict)
    method: str = "GET"
    body: str = ""

    @property
    def target(self) -> str:
        """The path and query, encoded as in a request line."""
        parts = urlsplit(self.url)
        return quote((parts.path or "/") + (f"?{parts.query}" if parts.query else ""), safe="!$%&'()*+,/:;=?@[]")

    def __post_init__(self) -> None:
        parts = urlsplit(self.url if isinstance(self.url, str) else "")
        if parts.scheme not in ("http", "https") or not parts.hostname or parts.port == 0:
            raise ValueError(f"expected a URL such as http://shop/, not {self.url!r}")
        if "@" in parts.netloc:
            raise ValueError("the URL cannot have credentials; send an Authorization header")
        for name, value, least, most in (
            ("rate", self.rate, MIN_RATE, MAX_RATE),
            ("timeout of a request", self.timeout_s, 0.01, MAX_TIMEOUT_S),
            ("allowed percentage of errors", self.max_error_percent, 0, 99),
        ):
            if not (isinstance(value, int | float) and least <= value <= most):
                raise ValueError(f"the {name} must be between {least} and {most}, not {value!r}")
        if self.method not in METHODS:
            raise ValueError(f"the method must be one of {', '.join(METHODS)}, not {self.method!r}")
        if not isinstance(self.body, str) or re.search(r"[\ud800-\udfff]", self.body):
            raise ValueError("the body must be a string of valid Unicode")
        if self.body and self.method in ("GET", "HEAD"):
            raise ValueError(f"a {self.method} request has no body; choose a method such as POST")
        if not isinstance(self.headers, Mapping):
            raise ValueError("headers must be a dict of names and values")
        for name, text in self.headers.items():
            if not (re.fullmatch(r"[\w-]+", name, re.ASCII) and isinstance(text, str) and text.isprintable()):
                raise ValueError(f"the header {name!r} has an invalid name or value")
            if name.lower() in ("connection", "content-length", "transfer-encoding", "upgrade"):
                raise ValueError(f"the header {name} cannot be set")


def redact(traffic: Traffic) -> Traffic:
    """Return the traffic without what can be secret. It still shows that there were headers or a body."""
    return replace(traffic, headers=dict.fromkeys(traffic.headers, ""), body=traffic.body and "(redacted)")
