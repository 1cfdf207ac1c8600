"""The base strategy for kinds with a status subresource, and validation of status conditions (metav1.Condition)."""

import re
from typing import Any

from kubus.actors.apiserver.resources.resource import Strategy
from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object

MAX_REASON_CHARS = 1024
MAX_MESSAGE_CHARS = 32_768
_CONDITION_STATUSES = ("False", "True", "Unknown")
_REASON_PATTERN = "[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?"
_is_valid_reason = re.compile(_REASON_PATTERN).fullmatch


def validate_conditions(conditions: list[Object] | None, path: str) -> list[Cause]:
    causes: list[Cause] = []
    seen: set[str] = set()
    for i, condition in enumerate(conditions or ()):
        at, kind = f"{path}[{i}]", condition.get("type", "")
        if kind in seen:
            causes.append(field.duplicate(f"{at}.type", kind))
        seen.add(kind)
        causes += _validate_condition(condition, at)
    return causes


def _validate_condition(condition: Object, at: str) -> list[Cause]:
    kind, reason, message = (condition.get(name, "") for name in ("type", "reason", "message"))
    causes = field.to_causes(f"{at}.type", kind, names.qualified_name(kind))
    causes += field.one_of(f"{at}.status", condition.get("status", ""), _CONDITION_STATUSES)
    if (generation := condition.get("observedGeneration") or 0) < 0:
        causes.append(field.invalid(f"{at}.observedGeneration", generation, "must be greater than or equal to zero"))
    if not condition.get("lastTransitionTime"):
        causes.append(field.required(f"{at}.lastTransitionTime"))
    if not reason:
        causes.append(field.required(f"{at}.reason"))
    elif len(reason) > MAX_REASON_CHARS:
        causes.append(field.too_long(f"{at}.reason", MAX_REASON_CHARS))
    elif not _is_valid_reason(reason):
        detail = (
            "a condition reason must start with alphabetic character, optionally followed by a string of alphanumeric "
            "characters or '_,:', and must end with an alphanumeric character or '_' (e.g. 'my_name',  or 'MY_NAME',  "
            f"or 'MyName',  or 'ReasonA,ReasonB',  or 'ReasonA:ReasonB', "
            f"regex used for validation is '{_REASON_PATTERN}')"
        )
        causes.append(field.invalid(f"{at}.reason", reason, detail))
    if len(message) > MAX_MESSAGE_CHARS:
        causes.append(field.too_long(f"{at}.message", MAX_MESSAGE_CHARS))
    return causes


class GenerationStrategy(Strategy):
    """The base strategy for kinds whose metadata.generation starts at 1 and counts the changes of their spec."""

    def prepare_for_create(self, obj: Object) -> None:
        obj["metadata"]["generation"] = 1

    def prepare_for_update(self, obj: Object, old: Object) -> None:
        if self.generation_tracked_fields(obj) != self.generation_tracked_fields(old):
            obj["metadata"]["generation"] = old["metadata"].get("generation", 0) + 1

    def generation_tracked_fields(self, obj: Object) -> Any:
        """Return the parts of an object whose change increments metadata.generation."""
        return obj.get("spec")


class StatusSubresourceStrategy(GenerationStrategy):
    """A strategy in which the status subresource writes the status and the main resource writes everything else.

    `tracks_generation`      whether a spec change increments metadata.generation
    `counts`                 status fields that are always present and default to 0
    """

    tracks_generation = True
    counts: tuple[str, ...] = ()

    def initial_status(self, obj: Object) -> Object:
        return dict.fromkeys(self.counts, 0)

    def prepare_for_create(self, obj: Object) -> None:
        obj["status"] = self.initial_status(obj)
        if self.tracks_generation:
            obj["metadata"]["generation"] = 1

    def prepare_for_update(self, obj: Object, old: Object) -> None:
        copy_field_from_old(obj, old, "status")
        if self.tracks_generation and self.generation_tracked_fields(obj) != self.generation_tracked_fields(old):
            obj["metadata"]["generation"] = old["metadata"].get("generation", 0) + 1

    def prepare_for_status_update(self, obj: Object, old: Object) -> None:
        metadata, status = obj["metadata"], obj.get("status")
        obj.clear()
        obj.update(old)
        obj["metadata"] = metadata
        obj["status"] = {**dict.fromkeys(self.counts, 0), **(status or {})}


def copy_field_from_old(obj: Object, old: Object, name: str) -> None:
    if name in old:
        obj[name] = old[name]
    else:
        obj.pop(name, None)
