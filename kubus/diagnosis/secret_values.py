"""Lists the texts by which a log or message can reveal a Secret. None of them contains a line break."""

import base64
import binascii
import html
import json
import re
from collections.abc import Iterator
from urllib.parse import quote, quote_plus, unquote

from kubus.api.meta import Object

MIN_SECRET_LENGTH = 6  # shorter values, such as "true" or a port, would match unrelated text
MAX_CREDENTIAL_BYTES = 4096  # a longer value is a file, which programs do not put into a URL or header
# The credentials inside a value. Its other parts, such as a host name, often explain an error, and stay readable.
_CREDENTIALS = (
    re.compile(r"(?m)(?:^|://)[^\s:/@]{0,256}:(?!//)([^\s\"]{1,256})@"),  # in a URL or a DSN
    re.compile(r"://([^\s:/@]{20,256})@"),  # a token in the place of a URL's user
    re.compile(r"(?m)^(?:[^\s:/]{1,256}:){1,4}([^\s:/]\S*)$"),  # user:password, and a line of .pgpass
    re.compile(r"(?:Bearer|Basic|requirepass|masterauth) ([^\s\"']+)"),
    re.compile(  # a setting in JSON, YAML, an INI file, a query or a connection string
        r"(?i:pass(?:word|wd|phrase)?|pwd|secret|token|key(?:-data)?|auth|credentials?|sig(?:nature)?)"
        r"""["']?[ \t]*[=:][ \t]*"""
        r"""(?:"((?:[^"\\\n]|\\.)+)"|'([^'\n]+)'"""
        r"|(?=(\S{1,256}))(?=([^\s;]{1,256}))([^\s&;,}]+))"  # without quotes, each of these separators may end it
    ),
)
# Lines of a YAML or JSON file that any other document can have too: a key without a value, or what names an object.
_STRUCTURE = re.compile(r"""(?:- )?"?(?:[\w./-]+"?: *[][{}]*|(?:apiVersion|kind|name|namespace)"?: "?[\w./:@-]+"?),?""")
_KUBECONFIG = re.compile(r"""(?m)^\s*"?kind"?: "?Config"?,?\s*$""")
_KUBECONFIG_REFERENCE = re.compile(r"""(?:- )?"?(?:cluster|user|current-context)"?: "?[\w./:@-]+"?,?""")
_EMBEDDED_KEY = re.compile(r"""key-data"?: *["']?([A-Za-z0-9+/]+=*)""")
_ESCAPED_CHARACTER = re.compile(r"""[^ -~]|["'\\<>&]""")
_GO_JSON_ESCAPES = {ord(character): f"\\u{ord(character):04x}" for character in "<>&"}


def revealing_texts(secret: Object) -> set[str]:
    texts: set[str] = set()
    is_token = secret.get("type") == "kubernetes.io/service-account-token"
    for key, encoded in (secret.get("data") or {}).items():
        content = base64.b64decode(encoded or "")
        value = content.decode(errors="replace")
        lines = [line for line in map(str.strip, value.splitlines()) if len(line) >= MIN_SECRET_LENGTH]
        if not lines or (is_token and key == "namespace"):
            continue
        if "\n" in value.strip():
            lines = _without_structure(lines, is_kubeconfig=bool(_KUBECONFIG.search(value)))
        credentials = {part for part in _credentials_in(value) if len(part) >= MIN_SECRET_LENGTH}
        texts.add(encoded)
        for text in (*lines, *credentials, *_lines_of_embedded_keys(value)):
            texts.update(_escaped_forms(text))
        for credential in (content.strip(), *map(str.encode, credentials)):
            if len(credential) <= MAX_CREDENTIAL_BYTES:
                texts.update(_encoded_forms(credential))
    return texts


def _without_structure(lines: list[str], *, is_kubeconfig: bool) -> list[str]:
    patterns = (_STRUCTURE, _KUBECONFIG_REFERENCE) if is_kubeconfig else (_STRUCTURE,)
    return [line for line in lines if not any(pattern.fullmatch(line) for pattern in patterns)]


def _lines_of_embedded_keys(value: str) -> Iterator[str]:
    """A kubeconfig has its private key in Base64, and a client may print the decoded key."""
    for encoded in _EMBEDDED_KEY.findall(value):
        try:
            yield from base64.b64decode(encoded).decode(errors="replace").splitlines()
        except binascii.Error:  # no client can decode it either
            continue


def _credentials_in(value: str) -> Iterator[str]:
    for pattern in _CREDENTIALS:
        for match in pattern.finditer(value):
            for part in filter(None, match.groups()):
                for text in (part, unquote(part), _unescape_json(part)):
                    yield from text.splitlines()


def _unescape_json(text: str) -> str:
    try:
        return str(json.loads(f'"{text}"')).encode(errors="replace").decode()
    except ValueError:
        return text


def _escaped_forms(text: str) -> Iterator[str]:
    yield text
    if _ESCAPED_CHARACTER.search(text):
        in_json = json.dumps(text, ensure_ascii=False)[1:-1]
        yield from (in_json, in_json.translate(_GO_JSON_ESCAPES), json.dumps(text)[1:-1], html.escape(text))
        yield from (repr(text)[1:-1], repr(text.encode())[2:-1])  # as in a traceback
        yield text.replace("'", "''")  # as in quoted YAML


def _encoded_forms(credential: bytes) -> Iterator[str]:
    yield from (quote(credential), quote(credential, safe=""), quote_plus(credential))
    yield from (credential.hex(), credential.hex().upper())
    for encode in (base64.b64encode, base64.urlsafe_b64encode):
        # Inside a longer text, such as `user:password`, the encoding depends on the offset. The characters at its ends
        # also contain bits of the neighbors.
        for offset, first in enumerate((0, 2, 3)):
            yield encode(bytes(offset) + credential).decode()[first : (offset + len(credential)) * 4 // 3]
