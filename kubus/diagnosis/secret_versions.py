"""Reads the present and former versions of Secrets, and finds the Pods that may have used an unknown one."""

import math
from collections.abc import Iterable, Sequence
from http import HTTPStatus
from urllib.parse import urlencode

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import Object, key_of, parse_time
from kubus.api.objects.pod_references import referenced_objects
from kubus.api.objects.pods import container_statuses
from kubus.api.pod_reports import FORMER_SECRETS_PATH

_DATA = frozenset({"f:data", "f:stringData"})  # in managedFields


async def read_former_secrets(api: ApiClient, namespaces: Sequence[str]) -> tuple[list[Object], float]:
    """Return the versions that an API server remembers, and the time since which it has forgotten none."""
    try:
        found = await api.call("GET", FORMER_SECRETS_PATH, urlencode({"namespace": namespaces}, doseq=True))
    except ApiError as error:
        if error.code not in (HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND):
            raise
        found = {}  # the client is no administrator, or the server is of an earlier release
    return found.get("secrets", []), found.get("complete_since_s", math.inf)


def find_unknown_secrets(pods: Iterable[Object], versions: Iterable[Object], complete_since_s: float) -> dict[str, str]:
    """Return, by the key of a Pod, the name of a Secret of which the Pod may have seen a value that `versions` lacks.

    Versions are forgotten oldest first. All that a Pod has seen are therefore known if one is as old as the Pod.
    """
    known_since_s: dict[str, float] = {}
    for version in versions:
        key = key_of(version)
        known_since_s[key] = min(_data_written_s(version), known_since_s.get(key, math.inf))
    unknown = {}
    for pod in pods:
        names = _secrets_of_containers(pod)
        if names and (started_s := _first_start_s(pod)) < complete_since_s:
            for name in names:
                if known_since_s.get(f"{pod['metadata']['namespace']}/{name}", math.inf) > started_s:
                    unknown[key_of(pod)] = name
    return unknown


def termination_messages(pod: Object) -> list[str]:
    return [run["message"] for run in _runs(pod) if run.get("message") and run.get("reason") != "StartError"]


def _secrets_of_containers(pod: Object) -> list[str]:
    references = referenced_objects(pod | {"spec": pod["spec"] | {"imagePullSecrets": []}})
    return [name for resource, name in references if resource == "secrets" and name]


def _runs(pod: Object) -> list[Object]:
    statuses = container_statuses(pod)
    states = (state or {} for status in statuses for state in (status.get("state"), status.get("lastState")))
    return [dict(run) for state in states if (run := state.get("running") or state.get("terminated"))]


def _first_start_s(pod: Object) -> float:
    """Return when the oldest container whose log exists has started. A failed start has the time 0."""
    starts = (parse_time(run["startedAt"]) for run in _runs(pod) if run.get("startedAt"))
    return min(filter(None, starts), default=math.inf)


def _data_written_s(secret: Object) -> float:
    """Return the time since which this version has had its data, or a later one."""
    metadata = secret["metadata"]
    writes = (entry for entry in metadata.get("managedFields") or () if _DATA.intersection(entry.get("fieldsV1") or ()))
    times = (metadata.get("creationTimestamp"), *(entry.get("time") for entry in writes))
    return max(map(parse_time, filter(None, times)), default=math.inf)
