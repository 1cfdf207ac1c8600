"""Formats objects and text for test output, which CI systems publish, without the values of Secrets."""

import functools
import re
from collections.abc import Iterable, Iterator

from kubus.api.meta import Object
from kubus.diagnosis.ownership import POD_OWNERS
from kubus.diagnosis.secret_values import MIN_SECRET_LENGTH, revealing_texts
from kubus.runtime.printable import printable
from kubus.runtime.user_files.writing import dump_yaml

REDACTED = "<redacted>"
MAX_LINE_LENGTH = 600
LAST_APPLIED_ANNOTATION = "kubectl.kubernetes.io/last-applied-configuration"  # a copy of the whole object
_OMITTED_METADATA = ("managedFields", "uid", "resourceVersion", "creationTimestamp")
# If a value is a whole name, only the preceding word shows which of the two is meant.
_NAME_INTRODUCTION = re.compile(
    r"""(?:\b(?:(?i:container|image|volume|port|namespace|node|pod|job|deployment|configmap|service(?:account)?)|name"""
    r"""|Secret|secret(?= ")|\w*(?:Set|[cC]laim|Class))(?:Name)?)(?::? "?|=)\Z"""
)
_PROBE_REASONS = ("Unhealthy", "ProbeWarning")  # the kubelet's only Events with a container's output
_COMPONENTS_WITHOUT_OUTPUT = ("kubelet", "default-scheduler")
MAX_INTRODUCTION_LENGTH = 32
_TYPE_FIELDS = ("apiVersion", "kind")
MIN_SECRET_LENGTH_IN_KEY = 20  # a shorter value, such as "password" or "metadata", can be the name of a field
# Up to this number of values, a search in C for each is faster than one pass in Python. Each line of a file is a value.
MAX_SEPARATE_SEARCHES = 300
# Instructions for a terminal (ECMA-48), which a browser would display as text. A size limit can cut off the last one.
_TERMINAL_CODES = re.compile(
    r"\x1b\[[0-?]*[ -/]*[@-~]?"  # colors and cursor movements
    r"|\x1b\][^\x07\x1b\n]*"  # window titles and the targets of links
    r"|\x1b[ -/]*[0-~]"  # other escape sequences
    r"|[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]"
)


def plain_text(output: str) -> str:
    """Remove terminal codes from a container's output, which termination messages and Events can also quote."""
    return _TERMINAL_CODES.sub("", output)


def format_object(found: Object, redactor: Redactor | None = None) -> str:
    """Return an object as YAML, without bookkeeping metadata and without the values of a Secret.

    `redactor` also removes the values that other Secrets have.
    """
    metadata = {key: value for key, value in found["metadata"].items() if key not in _OMITTED_METADATA}
    annotations = dict(metadata.pop("annotations", None) or {})
    annotations.pop(LAST_APPLIED_ANNOTATION, None)
    is_secret = found.get("kind") == "Secret"
    if is_secret:  # tools such as kopf copy an object into an annotation
        annotations = dict.fromkeys(annotations, REDACTED)
    head = {key: found[key] for key in _TYPE_FIELDS if key in found}
    shown = head | found | {"metadata": metadata | ({"annotations": annotations} if annotations else {})}
    if is_secret and found.get("data"):
        shown["data"] = dict.fromkeys(found["data"], REDACTED)
    return dump_yaml(redactor.remove_from_fields(shown) if redactor else shown).rstrip()


class Redactor:
    """Removes the values of the given Secrets from text, for example from the log of a Pod that printed one.

    A value such as the user name `postgres` is often also a part of the name of an image or object. Names are public,
    and a diagnosis is useless without them. So those in `pods` and `names` are kept.
    """

    def __init__(self, secrets: Iterable[Object], pods: Iterable[Object] = ()) -> None:
        self.names: set[str] = set()
        self._pods = pods
        self._values: set[str] = set()
        self._unknown_secrets: dict[str, str] = {}  # by the key of a Pod
        self._withheld_uids: set[str] = set()  # of those Pods, as their kubelets know them
        for secret in secrets:
            self.names.update(names_of(secret.get("metadata") or {}))
            texts = (text if text.isprintable() else plain_text(text) for text in revealing_texts(secret))
            self._values.update(text for text in texts if len(text) >= MIN_SECRET_LENGTH)

    def withhold_output(self, pod_key: str, uid: str, secret_name: str, messages: Iterable[str]) -> None:
        """Hide a Pod's log and its termination `messages`, because they may quote a value that is unknown."""
        self._unknown_secrets[pod_key] = secret_name
        self._withheld_uids.add(uid)
        self._withhold(messages)

    def withhold_notices(self, uid: str, notices: Iterable[Object]) -> None:
        """Like `withhold_events`, for the notices in a kubelet's report on a Pod."""
        for notice in notices if uid in self._withheld_uids else ():
            details = notice.get("probe") or {}
            self._withhold([*_quoted_output(notice), details.get("body", ""), details.get("redirect", "")])

    def withhold_events(self, events: Iterable[Object]) -> None:
        """Hide what Events quote of the Pods whose output is withheld."""
        for event in events:
            about = event.get("involvedObject") or event.get("regarding") or {}
            if about.get("kind") == "Pod" and names_of(about)[-1] in self._unknown_secrets:
                self._withhold(_quoted_output(event))

    def _withhold(self, texts: Iterable[str]) -> None:
        lines = (line.strip() for text in texts for line in plain_text(text).splitlines())
        self._values.update(line for line in lines if len(line) >= MIN_SECRET_LENGTH)
        vars(self).pop("_lengths_by_prefix", None)

    def log_substitute(self, namespace: str, pod: str) -> str:
        """Return the text to show instead of a Pod's log, or "" if the log can be redacted."""
        if name := self._unknown_secrets.get(f"{namespace}/{pod}"):
            return f"(the log is withheld, because Secret {name} was changed or deleted and cannot be redacted)"
        return ""

    def keep_names_of(self, objects: Iterable[Object]) -> None:
        self.names.update(name for obj in objects for name in _names_in(obj))

    def redact(self, text: str) -> str:
        """Return text without the values, without control codes, and with its long lines shortened.

        The order matters: a color code can interrupt a value, and shortening first could leave a part of one.
        """
        return for_display(self.remove_secrets(text))

    def remove_secrets(self, text: str) -> str:
        """Return text without the values and without terminal codes, but with its lines in full."""
        text = plain_text(text)
        return _replace_spans(text, self._all_spans(text))

    def remove_from_fields(self, field: object, key: str = "") -> object:
        """Return a JSON value with the same structure, but without the values. `key` is the name of `field`."""
        if isinstance(field, dict):
            cleaned: dict[str, object] = {}
            for name, inner in field.items():
                shown = self._remove_from_key(name)
                cleaned[f"{shown}{len(cleaned)}" if shown in cleaned else shown] = self.remove_from_fields(inner, name)
            return cleaned
        if isinstance(field, list):
            return [self.remove_from_fields(item) for item in field]
        if isinstance(field, str):
            return field if key in _TYPE_FIELDS else self._remove_from_string(key, field)
        return REDACTED if isinstance(field, int | float) and str(field) in self._values else field

    def _remove_from_string(self, key: str, value: str) -> str:
        """The key shows whether the value is a name, and the two together can be a line of a file in a Secret."""
        prefix, value = f"{key}: ", plain_text(value)
        spans = ((start - len(prefix), end - len(prefix)) for start, end in self._all_spans(prefix + value))
        inside = [(max(0, start), end) for start, end in spans if start >= 0 or end == len(value) >= MIN_SECRET_LENGTH]
        return _replace_spans(value, inside)

    def _remove_from_key(self, key: str) -> str:
        if len(key) < MIN_SECRET_LENGTH_IN_KEY:
            return key
        return _replace_spans(key, [(a, b) for a, b in self._all_spans(key) if b - a >= MIN_SECRET_LENGTH_IN_KEY])

    def _all_spans(self, text: str) -> list[tuple[int, int]]:
        found = self._find_values(text)
        return [span for value, starts in found.items() for span in self._spans(value, starts, text)]

    def _find_values(self, text: str) -> dict[str, list[int]]:
        """Return the positions of each value that occurs. The time does not grow with the number of values."""
        if len(self._values) <= MAX_SEPARATE_SEARCHES:
            return {value: list(_positions(value, text)) for value in self._values if value in text}
        found: dict[str, list[int]] = {}
        for start in range(len(text)):
            for length in self._lengths_by_prefix.get(text[start : start + MIN_SECRET_LENGTH], ()):
                if start + length <= len(text) and (value := text[start : start + length]) in self._values:
                    starts = found.setdefault(value, [])
                    if not starts or starts[-1] + length <= start:
                        starts.append(start)
        return found

    @functools.cached_property
    def _lengths_by_prefix(self) -> dict[str, set[int]]:
        lengths: dict[str, set[int]] = {}
        for value in self._values:
            lengths.setdefault(value[:MIN_SECRET_LENGTH], set()).add(len(value))
        return lengths

    def _spans(self, value: str, starts: Iterable[int], text: str) -> Iterator[tuple[int, int]]:
        """Yield the occurrences of a value, except those in names."""
        self.keep_names_of(self._pods)  # deferred, because most texts contain no value
        self._pods = ()
        in_names = {
            start + offset
            for name in self.names
            if value in name
            for start in _positions(name, text)
            if name != value or _NAME_INTRODUCTION.search(text, max(0, start - MAX_INTRODUCTION_LENGTH), start)
            for offset in _positions(value, name)
        }
        return ((start, start + len(value)) for start in starts if start not in in_names)


def _quoted_output(event: Object) -> list[str]:
    """Return the parts of a Pod's Event that a container may have written."""
    message = event.get("message") or event.get("note") or ""
    if event.get("reason") in _PROBE_REASONS:
        return [message.partition(":")[2]]
    source = event.get("reportingComponent") or event.get("reportingController") or ""
    source = source or (event.get("source") or event.get("deprecatedSource") or {}).get("component", "")
    return [] if source in _COMPONENTS_WITHOUT_OUTPUT or event.get("type") != "Warning" else [message]


def for_display(text: str) -> str:
    """Return text without control codes, and with its long lines shortened."""
    shortened = (line if len(line) <= MAX_LINE_LENGTH else f"{line[:MAX_LINE_LENGTH]}..." for line in text.splitlines())
    return "\n".join(printable(line.expandtabs(4)) for line in shortened)


def _replace_spans(text: str, spans: Iterable[tuple[int, int]]) -> str:
    pieces, position = list[str](), 0
    for start, end in sorted(spans):
        if start >= position:  # values can overlap
            pieces += (text[position:start], REDACTED)
        position = max(position, end)
    return "".join([*pieces, text[position:]])


def names_of(metadata: Object) -> tuple[str, ...]:
    """Return the ways in which a text names an object."""
    namespace, name = metadata.get("namespace") or "", metadata.get("name") or ""
    return namespace, name, f"{namespace}/{name}" if namespace else name


def _names_in(obj: Object) -> Iterator[str]:
    """Yield the names of an object and its owners, and for a Pod or workload also those in the Pod's spec."""
    metadata = obj["metadata"]
    for named in (metadata, *(metadata.get("ownerReferences") or ())):
        yield from names_of(metadata | {"name": named.get("name")})
    yield from (f"{key}={value}" for key, value in (metadata.get("labels") or {}).items())
    if (obj.get("apiVersion"), obj.get("kind")) in (("v1", "Pod"), *POD_OWNERS):  # other kinds have their own meanings
        yield from _references_in(obj["spec"])


def _references_in(field: object, key: str = "") -> Iterator[str]:
    if isinstance(field, dict):
        for inner_key, inner in field.items():
            yield from _references_in(inner, inner_key)
    elif isinstance(field, list):
        for item in field:
            yield from _references_in(item)
    elif isinstance(field, str) and key == "image":
        repository = re.sub(r"^[^/]*[.:][^/]*/|[:@].*", "", field)
        yield from (field, f"{field}:latest", f"/{repository}/manifests/")  # as in the errors of a pull
    elif isinstance(field, str) and (key == "name" or key.endswith("Name")):
        yield field


def _positions(part: str, text: str) -> Iterator[int]:
    start = text.find(part)
    while start >= 0:
        yield start
        start = text.find(part, start + len(part))
