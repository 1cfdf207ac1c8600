"""Finds and deletes the objects that the arguments of `Cluster.delete` name."""

import os
import warnings
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import cast

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.client.resource_names import names_object
from kubus.cluster.client.manifests import Manifest, parse_manifest
from kubus.cluster.client.targets import OMITTED, Target, parse_target
from kubus.runtime.user_files.files import MANIFEST_SUFFIXES


async def manifest_targets(api: ApiClient, given: object, namespace: str | None) -> list[Target] | None:
    """Return the objects of a manifest, or None if `given` names one object. Raises OSError or ValueError."""
    if not await _is_manifest(api, given):
        return None
    return [parse_target(obj, OMITTED, namespace) for obj in parse_manifest(cast(Manifest, given), warnings.warn)]


async def _is_manifest(api: ApiClient, given: object) -> bool:
    """A string never selects a directory, because `f"{kind}/{name}"` with empty variables would be one."""
    if isinstance(given, Mapping):
        return "items" in given and not (given.get("metadata") or {}).get("name")
    if not isinstance(given, str):
        return isinstance(given, os.PathLike | Iterable)
    if "\n" in given.strip():
        return True
    if not given.endswith(tuple(MANIFEST_SUFFIXES)):
        return False
    if given.startswith((".", "/")) or not await names_object(api, given):
        return True
    if os.path.exists(given):  # such as deploy/web.yaml
        raise ValueError(f'"{given}" is both a file and a KIND/NAME; pass "./{given}", or the kind and the name apart')
    return False


async def delete_all(targets: Sequence[Target], delete: Callable[[Target], Awaitable[object]]) -> None:
    """Delete objects in reverse order, so that they precede their CRD, namespace or operator.

    As in kubectl, a missing or protected object does not keep the others. The first ApiError is raised at the end.
    """
    errors = []
    for target in reversed(targets):
        try:
            await delete(target)
        except ApiError as error:
            errors.append(error)
    if errors:
        for other in errors[1:]:
            errors[0].add_note(other.message)
        raise errors[0]
