"""Large objects as an API server would store them."""

import random
from typing import Any

import orjson

from kubus.actors.apiserver.resources.prepare import prepare_for_create
from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.resources.validation.validation import validate_object
from kubus.actors.apiserver.serializer.decode import decode
from kubus.api.errors import ApiError
from tests.simulated.large.objects import SIZE_BYTES, Place, large

ATTEMPTS = 2  # with other texts and entries, where the first are refused
NAMESPACE = "default"


def accepted(place: Place, size_bytes: int = SIZE_BYTES) -> dict[str, Any] | None:
    """Return an object with one large field, as stored, or None if the API server would reject it."""
    kind = REGISTRY.by_kind(place.api_version, place.kind)
    assert kind is not None
    for number in range(ATTEMPTS):
        made = large(place, random.Random(number), size_bytes)
        if kind.namespaced:
            made["metadata"]["namespace"] = NAMESPACE
        try:
            obj, _ = decode(kind, orjson.dumps(made), "application/json")
            prepare_for_create(kind, obj, "uid", "2026-01-01T00:00:00Z")
            kind.strategy.set_derived_fields(obj)
            validate_object(kind, obj)
        except ApiError:
            continue
        return {**obj, "status": made["status"]} if place.path[0] == "status" else obj
    return None
