"""Applies the manifest files listed under `manifests` in the cluster config, each time the cluster starts.

If the cluster does not become ready while `kubus up` waits, the supervisor applies them once the API is ready, and logs
the result.
"""

import asyncio
from collections.abc import Sequence
from pathlib import Path

from kubus.api.client import ApiClient
from kubus.api.errors import WEBHOOK_FAILURE, ApiError
from kubus.bus.errors import BusError
from kubus.cluster.client.manifests import ManifestObject, Object, apply_object, read_objects
from kubus.runtime import environment
from kubus.runtime.user_files.files import Warn, log_warning

FIELD_MANAGER = "kubus-manifests"
FIRST_KINDS = ("Namespace", "CustomResourceDefinition")  # other objects depend on these
UNAVAILABLE_TIMEOUT_S = 60.0  # without progress; enough for the webhook of an earlier manifest to start
MISSING_DEPENDENCY_TIMEOUT_S = 5.0  # without progress; enough for a new kind or ServiceAccount to appear
RETRY_INTERVAL_S = 0.2


class ManifestError(Exception):
    """Manifests could not be read or applied. The message is for the user."""


def read_manifests(paths: Sequence[str], warn: Warn = log_warning) -> list[ManifestObject]:
    """Return the objects in these files and directories, in the order of application. Raises ManifestError."""
    objects = []
    for path in paths:
        try:
            objects += read_objects(Path(path), warn)
        except OSError as error:
            raise ManifestError(f"manifests: cannot read {error.filename or path}: {error.strerror}") from error
        except ValueError as error:
            raise ManifestError(f"manifests: {error}") from error
    return sorted(objects, key=lambda each: each.content["kind"] not in FIRST_KINDS)


async def apply_manifests(api: ApiClient, objects: Sequence[ManifestObject]) -> None:
    """Apply all objects that can be applied. Raises ManifestError with the reasons for the others.

    A failed object is retried after the others, because it may depend on one of them.
    """
    pending, progress_s = list(objects), environment.monotonic()
    while True:
        failures = [(each, error) for each in pending if (error := await _try_apply(api, each.content)) is not None]
        if not failures:
            return
        if len(failures) < len(pending):
            progress_s = environment.monotonic()
        elif environment.monotonic() - progress_s >= max(_retry_timeout_s(error) for _, error in failures):
            lines = (
                f"{each.file}: {each.content['kind']} {each.content['metadata']['name']}: {error} (line {each.line})"
                for each, error in failures
            )
            raise ManifestError(
                "\n  ".join([f"{len(failures)} of {len(objects)} objects in `manifests` were not applied:", *lines])
            )
        pending = [each for each, _ in failures]
        await asyncio.sleep(RETRY_INTERVAL_S)


async def _try_apply(api: ApiClient, content: Object) -> Exception | None:
    try:
        await apply_object(api, content, FIELD_MANAGER, discovery_timeout_s=0)
    except (ApiError, BusError, LookupError) as error:
        return error
    return None


def _retry_timeout_s(error: Exception) -> float:
    """Return for how many seconds to retry applying an object after this error. Invalid objects are not retried."""
    code = error.code if isinstance(error, ApiError) else 0
    if isinstance(error, BusError) or code in (429, 503, 504) or WEBHOOK_FAILURE in str(error):
        return UNAVAILABLE_TIMEOUT_S
    return MISSING_DEPENDENCY_TIMEOUT_S if code in (0, 403, 404, 409) else 0.0
