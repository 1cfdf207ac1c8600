"""Compares the responses of Kubus and the reference to one request, and classifies each difference."""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from kubus.actors.apiserver.serializer.protobuf import wire
from tests.judges.differential.api.cases import ABSENT, Case, Json

# In order of severity. A case counts once, in the class of its most severe difference.
CLASSES = {
    "c": "Kubus fails with a 5xx status",
    "a": "Kubus accepts what Kubernetes rejects",
    "b": "Kubus rejects what Kubernetes accepts",
    "d": "the result differs",
    "m": "the result differs only in managedFields",
    "z": "the result differs only as absent versus empty",
    "e": "the status code or the field path of an error differs",
    "f": "the wording of an error or a warning differs",
    "v": "the difference is listed in intended.yaml",
}
VERDICT, RESULT = "cab", "dmz"
ERROR_PATH, WORDING = "e", "f"
# The names under which the gate records the counts, and tests/tools/agreement.py publishes them.
EXCUSES = {
    VERDICT: "different verdicts",
    RESULT: "different results",
    ERROR_PATH: "different codes or paths",
    WORDING: "different wordings",
}
MAX_VERDICT_SHARE, MAX_RESULT_SHARE = 0.0005, 0.002  # of all requests
MAX_ERROR_PATH_SHARE, MAX_WORDING_SHARE = 0.01, 0.03  # of all requests, beside a reference with the wording of 1.34
# The sizes of the long comparisons. With fewer cases, chance alone can exceed the limits.
REQUESTS, SCHEMAS, EXPRESSIONS, MIN_LIBRARY_CASES = 40_000, 1_500, 3_000, 10_000

# What each server generates or is configured with: these texts, the values of these fields unless the request set them,
# and these fields as a whole.
GENERATED_TEXT = re.compile(r"\w{8}(-\w{4}){3}-\w{12}|20(?!20)[2-9]\d-\d\d-\d\dT[\d:.]+Z|(?<=kube-api-access-)\w{5}")
GENERATED_VALUE = re.compile(r"(resourceVersion|[nN]odePort|clusterIP|clusterIPs\[\d]|status\.token)$")
IGNORED_FIELD = re.compile(
    r"userInfo|status\.\w+Rules|\.spec\.(username|groups|extra|uid)|columnDefinitions.*description"
)
AGE = re.compile(r"(\d+m)?\d+s|\dm")


@dataclass(frozen=True)
class Response:
    """Status 599 means that the server closed the connection without a response."""

    status: int
    body: bytes
    warnings: tuple[str, ...] = ()

    @property
    def is_success(self) -> bool:
        return self.status < 300

    def json(self) -> Json:
        return json.loads(self.body)


class Difference(NamedTuple):
    letter: str  # a key of CLASSES
    detail: str


def content(response: Response, case: Case, name: str) -> Json:
    """Decode a response. Of a list or a watch, keep only what concerns the object `name`."""
    body = wire.to_json(response.body) if response.body.startswith(wire.MAGIC) else response.body
    text = GENERATED_TEXT.sub("<generated>", body.decode())
    try:
        if case.verb == "watch" and response.is_success:
            relevant = re.compile(f'"{name}"|"ERROR"|initial-events-end')
            return {"events": [json.loads(line) for line in text.splitlines() if relevant.search(line)]}
        decoded = json.loads(text)
    except ValueError:
        return {"message": text}
    for key in {"items", "rows"} & set(decoded) if case.verb == "list" else ():
        decoded[key] = [item for item in decoded[key] or () if f'"{name}"' in json.dumps(item)]
    return decoded


def compare(responses: list[Response], contents: list[Json], sent: str) -> list[Difference]:
    """Return the differences between Kubus' response and the reference's, the most severe first.

    `sent` is the text of the seed and its change, which distinguishes a requested value from a generated one.
    """
    (actual, expected), messages = responses, [each.get("message", "") for each in contents]
    if actual.status >= 500 and actual.status != expected.status:
        return [Difference("c", messages[0])]
    if actual.is_success != expected.is_success:
        return [Difference("a", messages[1]) if actual.is_success else Difference("b", messages[0])]
    found = []
    ours, theirs = (dict(_leaves(each, sent)) if actual.is_success else {} for each in contents)
    for at in sorted(at for at in {*ours, *theirs} if ours.get(at, ABSENT) != theirs.get(at, ABSENT)):
        letter = "m" if "managedFields" in at else "d" if ours.get(at) or theirs.get(at) else "z"
        found.append(Difference(letter, f"{at}: {ours.get(at, ABSENT)!r} | {theirs.get(at, ABSENT)!r}"))
    causes = [(each.get("details") or {}).get("causes", ()) for each in contents]
    paths = [sorted({cause.get("field", "") for cause in each}) for each in causes]
    errors = [(actual.status, paths[0]), (expected.status, paths[1])]
    warnings = [list(response.warnings) for response in responses]
    for letter, (one, other) in (("e", errors), ("f", messages), ("f", warnings)):
        if one != other:
            found.append(Difference(letter, f"{one} | {other}"))
    return sorted(found, key=lambda difference: [*CLASSES].index(difference.letter))


def _leaves(value: Json, sent: str, at: str = "") -> Iterator[tuple[str, Json]]:
    """Yield the path and value of each leaf, with a placeholder for a generated value."""
    if at.endswith(".managedFields") and isinstance(value, list):  # their order depends on the time
        value = {"/".join(each.get(key, "") for key in ("manager", "operation", "subresource")): each for each in value}
    if isinstance(value, dict | list) and value:
        for key, part in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _leaves(part, sent, f"{at}.{key}" if isinstance(key, str) else f"{at}[{key}]")
    elif not IGNORED_FIELD.search(at):
        is_generated = GENERATED_VALUE.search(at) and (
            "Version" in at or not re.search(rf"\b{re.escape(str(value))}\b", sent)
        )
        yield at, "<generated>" if is_generated or (".cells" in at and AGE.fullmatch(str(value))) else value
