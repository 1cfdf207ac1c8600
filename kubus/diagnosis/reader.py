"""Fetches the facts that the rules ask for, and the log that they choose."""

import asyncio
import math
import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, cast
from urllib.parse import parse_qs, urlencode

from kubus.api.client import ApiClient, path_of
from kubus.api.errors import ApiError
from kubus.api.meta import Object, key_of, split_key
from kubus.api.objects.pods import container_statuses
from kubus.api.pod_reports import REPORT_PATH, SETUP_PATH, TRAFFIC_PATH
from kubus.bus import BusError
from kubus.diagnosis import log_errors
from kubus.diagnosis.containers import instance_of
from kubus.diagnosis.facts import (
    CONTROL_PLANE_PATHS,
    KUBELET_PATHS,
    MIN_UPTIME_S,
    Facts,
    Instance,
    MissingFactsError,
    Query,
)
from kubus.diagnosis.listings import Listings
from kubus.diagnosis.model import Cause, ContainerLog, Diagnosis, Health, amended, failed, subject_of
from kubus.diagnosis.notes import diagnose_with_notes
from kubus.diagnosis.observations import kubelet_uid
from kubus.diagnosis.ownership import POD_OWNERS, top_owner, type_of
from kubus.diagnosis.redaction import MAX_LINE_LENGTH, Redactor, names_of, plain_text
from kubus.diagnosis.resources import EVENTS, PODS
from kubus.diagnosis.rules import diagnose
from kubus.diagnosis.secret_versions import find_unknown_secrets, read_former_secrets, termination_messages
from kubus.diagnosis.settings import related_settings
from kubus.runtime.clock import SystemClock

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

REPORT_TIMEOUT_S = 2.0  # a diagnosis must not hang with the component that it is about
REFUSAL_CODES = (401, 403, 405)  # of an external kubelet that responds, but does not offer its list
LOG_LINES = 1100  # reaches the error above the longest stack trace that a JVM prints, which has 1,024 frames
MAX_LOG_BYTES = 4 * 1024 * 1024
# Helm keeps each revision of a release in a large Secret. It is compressed, so no text quotes it.
WITHOUT_HELM_RELEASES = "type!=helm.sh/release.v1"
MAX_CAUSE_LINES = 8  # of a message that quotes a program's output
MAX_EXPLAINED_OBJECTS = 15  # in a list of problems, which should stay readable
MAX_SINGLE_QUERIES = 32  # for one resource; one list of all its objects costs less than more of them
MAX_CONCURRENT_QUERIES = 32  # more would wait in the client's queue, and use up the kubelets' time there


class Diagnostician:
    """Diagnoses objects, and remembers since when it has seen each container run. Raises ApiError or BusError."""

    def __init__(self, api: ApiClient, min_uptime_s: float = MIN_UPTIME_S) -> None:
        self._api, self._min_uptime_s, self._clock = api, min_uptime_s, SystemClock()
        self._first_seen_s: dict[Instance, float] = {}
        self._slots = asyncio.Semaphore(MAX_CONCURRENT_QUERIES)
        self.names: set[str] = set()  # of the objects that its explanations can mention
        self._quoted: dict[Query, list[Object]] = {}  # the latest Events and reports of kubelets that they can quote

    async def explain(self, found: Object) -> Diagnosis:
        """Return an object's diagnosis with its log, and without the values of the Secrets in its namespace."""
        (diagnosis,) = await self.evaluate(diagnose_with_notes, [found], explains=True)
        return (await self.complete([diagnosis]))[0]

    async def complete(self, diagnoses: Sequence[Diagnosis], pods: Sequence[Object] | None = None) -> list[Diagnosis]:
        """Add the logs to results of the rules, and redact the Secrets of the namespaces that each names.

        `pods` are those of the whole cluster, if the caller has them. If that fails for a diagnosis, the error replaces
        its causes, which may quote a Secret.
        """
        subjects = (cause.subject for each in diagnoses for cause in (*each.causes, *each.notes))
        keys = {subject.partition(" ")[2] for subject in subjects}
        self.names.update(keys, *map(split_key, keys))
        scopes = [_namespaces_in(diagnosis) for diagnosis in diagnoses]
        redactors: dict[tuple[str, ...], Redactor | ApiError] = {}
        for scope in dict.fromkeys(scopes):
            try:
                redactor = redactors[scope] = await read_redactor(self._api, scope, pods)
                redactor.names |= self.names
                self._withhold_quoted_output(redactor)
            except ApiError as error:
                redactors[scope] = error

        async def complete_one(diagnosis: Diagnosis, redactor: Redactor | ApiError) -> Diagnosis:
            if isinstance(redactor, ApiError):
                text = describe_unredacted(redactor)
            else:
                try:
                    return await self._complete(diagnosis, redactor)
                except BusError:
                    raise
                except Exception as error:  # noqa: BLE001 - it becomes the result
                    text = redactor.redact(f"its cause cannot be determined: {describe_error(error)}")
            return Diagnosis(diagnosis.health, (Cause(diagnosis.causes[0].subject, text),))

        return await asyncio.gather(*map(complete_one, diagnoses, (redactors[scope] for scope in scopes), strict=False))

    def _withhold_quoted_output(self, redactor: Redactor) -> None:
        for query, answer in self._quoted.items():
            if query.resource != REPORT_PATH:
                redactor.withhold_events(answer)
            elif answer:
                redactor.withhold_notices(parse_qs(query.field_selector)["uid"][0], answer[0].get("notices", ()))

    async def _complete(self, diagnosis: Diagnosis, redactor: Redactor) -> Diagnosis:
        diagnosis = await self._prefer_own_error(diagnosis)
        log = diagnosis.log

        def clean(text: str) -> list[str]:
            return [line for line in redactor.redact(text).splitlines() if line.strip()]

        def clean_causes(causes: Sequence[Cause]) -> tuple[Cause, ...]:
            return tuple(Cause(each.subject, " ".join(clean(each.text)[:MAX_CAUSE_LINES])) for each in causes)

        if log:
            output, is_read = redactor.log_substitute(log.namespace, log.pod), False
            if not output:
                output, is_read = (given, True) if (given := "\n".join(log.lines)) else await self._read_output(log)
            lines = log_errors.fold_json(clean(output))
            error = log_errors.excerpt(lines)
            has_error = is_read and log_errors.ends_with_error(lines)
            diagnosis = await self._add_settings(diagnosis, log, error if has_error or not diagnosis.is_working else "")
            is_relevant = not diagnosis.is_working or diagnosis.notes or has_error
            log = replace(log, lines=log_errors.shown_lines(lines), error=error) if is_relevant else None
        return Diagnosis(diagnosis.health, clean_causes(diagnosis.causes), log, clean_causes(diagnosis.notes))

    async def _prefer_own_error(self, diagnosis: Diagnosis) -> Diagnosis:
        """End a chain at a program that gives another reason for its exit. It may not need the Service."""
        for at, cause in enumerate(diagnosis.causes[:-1]):
            if cause.run and cause.run.log and cause.run.ended_s < math.inf:
                output, is_read = await self._read_output(cause.run.log)
                lines = [line[:MAX_LINE_LENGTH] for line in plain_text(output).splitlines()]
                if is_read and log_errors.ends_with_local_error(lines):
                    return Diagnosis(diagnosis.health, diagnosis.causes[: at + 1], cause.run.log, diagnosis.causes[-1:])
        return diagnosis

    async def _add_settings(self, diagnosis: Diagnosis, log: ContainerLog, error: str) -> Diagnosis:
        root = diagnosis.causes[-1]
        if not diagnosis.is_working and root.subject != f"Pod {log.namespace}/{log.pod}":
            return diagnosis

        def add_settings(facts: Facts) -> Diagnosis:
            if (pod := root.run.pod if root.run else facts.get(PODS, log.pod, log.namespace)) is None:
                return diagnosis
            output = f"{error}\n{root.run.probe_output}" if root.run else error
            settings = related_settings(pod, log.container, output, facts, previous=log.previous)
            if settings and diagnosis.is_working:
                return replace(diagnosis, notes=(*diagnosis.notes, Cause(subject_of(pod), "; ".join(settings))))
            return amended(diagnosis, *settings)

        return await self.evaluate_once(add_settings)

    async def evaluate_once[Result](
        self, rule: Callable[[Facts], Result], known: Mapping[str, Sequence[Object]] | None = None
    ) -> Result:
        """Apply a rule that needs no object."""
        (result,) = await self._apply([rule], explains=True, known=known)
        return result

    async def not_working(self, objects: Sequence[Object]) -> list[Object]:
        """Return the objects that do not work. This omits the search for causes, and so is cheap enough for a poll."""
        diagnoses = await self.evaluate(diagnose, objects)
        return [found for found, each in zip(objects, diagnoses, strict=True) if not each.is_working]

    async def explain_problems(self, objects: Sequence[Object]) -> list[Diagnosis]:
        """Return the diagnoses of the first objects that do not work. A workload speaks for its Pods.

        An object that cannot be diagnosed counts as one that has failed.
        """
        healths = await self.evaluate(or_else(diagnose, undiagnosed), objects)
        broken = [found for found, each in zip(objects, healths, strict=True) if not each.is_working]
        uids = {each["metadata"]["uid"] for each in broken}
        tops = await self.evaluate(or_else(top_owner, lambda found, _: found), broken)
        owners = [each["metadata"]["uid"] for each in tops]
        chosen = [
            each for each, uid in zip(broken, owners, strict=True) if uid not in uids or uid == each["metadata"]["uid"]
        ]
        diagnoses = await self.evaluate(
            or_else(diagnose_with_notes, undiagnosed), chosen[:MAX_EXPLAINED_OBJECTS], explains=True
        )
        problems = await self.complete([each for each in diagnoses if not each.is_working])
        return sorted(problems, key=lambda each: each.health is not Health.FAILED)

    async def evaluate[Result](
        self,
        rule: Callable[[Object, Facts], Result],
        objects: Sequence[Object],
        *,
        explains: bool = False,
        known: Mapping[str, Sequence[Object]] | None = None,
    ) -> list[Result]:
        """Apply a rule to each object, with the current facts. The results are not redacted.

        `known` has all objects of some resources, which are then not requested. With it, a resource for which the
        rules have many queries is listed as a whole too. The ApiError of a query is raised in the rules that need it.
        """
        return await self._apply([partial(rule, each) for each in objects], objects, explains=explains, known=known)

    async def _apply[Result](
        self,
        rules: Sequence[Callable[[Facts], Result]],
        objects: Sequence[Object] = (),
        *,
        explains: bool,
        known: Mapping[str, Sequence[Object]] | None,
    ) -> list[Result]:
        listed = dict(known or {})
        listings = Listings(listed)
        answers: dict[Query, list[Object]] = {}
        errors: dict[Query, ApiError] = {}

        def look_up(query: Query) -> list[Object] | None:
            if query in errors:
                raise errors[query].with_traceback(None)
            return listings.answer(query)

        async def fetch(query: Query) -> None:
            try:
                answers[query] = await self._answer(query)
            except ApiError as error:
                errors[query] = error

        now_s = self._clock.monotonic()
        watched_s = {instance: now_s - since_s for instance, since_s in self._first_seen_s.items()}
        facts = Facts(self._clock.wall(), answers, watched_s, self._min_uptime_s, explains, look_up)
        self._note_objects(objects, explains)
        results: dict[int, Result] = {}

        def apply_rule(index: int, facts: Facts) -> Result:
            if index not in results:
                results[index] = rules[index](facts)
            return results[index]

        while True:  # each round answers at least one of the finitely many queries
            try:
                return facts.map(apply_rule, range(len(rules)))
            except MissingFactsError as error:
                queries = error.queries
            for resource, count in Counter(query.resource for query in queries).items():
                if known and count > MAX_SINGLE_QUERIES and resource not in KUBELET_PATHS + CONTROL_PLANE_PATHS:
                    with suppress(ApiError):  # the single queries then show which rules the error concerns
                        listed[resource] = await list_objects(self._api, resource)
            if str(EVENTS) in listed:
                self._quoted[Query(str(EVENTS))] = list(listed[str(EVENTS)])
            queries = [query for query in queries if query.resource not in listed]
            await asyncio.gather(*map(fetch, queries))
            for query in queries:
                self._note_objects(answers.get(query, ()), explains)
                if explains and query.resource in (str(EVENTS), REPORT_PATH):
                    self._quoted[query] = answers.get(query, [])

    def _note_objects(self, objects: Sequence[Object], explains: bool) -> None:
        if explains:
            named = (
                each.get("involvedObject") if type_of(each) == ("v1", "Event") else each.get("metadata")
                for each in objects
            )
            self.names.update(name for metadata in named if metadata for name in names_of(metadata))
        now_s = self._clock.monotonic()
        for pod in (cast("Pod", each) for each in objects if type_of(each) == ("v1", "Pod")):
            for status in container_statuses(pod):
                if "running" in (status.get("state") or {}):
                    self._first_seen_s.setdefault(instance_of(pod, status), now_s)

    async def _answer(self, query: Query) -> list[Object]:
        resource, namespace, name, fields, limit = query
        async with self._slots:
            if resource in KUBELET_PATHS:
                return await self._ask_kubelet(name, resource, fields)
            if resource in CONTROL_PLANE_PATHS:
                return await self._ask_control_plane(resource)
            if any("/" in part or "%" in part or part in (".", "..") for part in (namespace, name)):
                return []  # not every reference to an object is validated
            if not name:
                return _items(await self._api.list(resource, namespace or None, field_selector=fields, limit=limit))
            try:
                return [await self._api.get(resource, name, namespace or None)]
            except ApiError as error:
                if error.code != HTTPStatus.NOT_FOUND:
                    raise
                return []

    async def _ask_control_plane(self, path: str) -> list[Object]:
        try:
            async with asyncio.timeout(REPORT_TIMEOUT_S):
                return [await self._api.call("GET", path)]
        except ApiError as error:
            return [] if error.code in (*REFUSAL_CODES, HTTPStatus.NOT_FOUND) else [{"is_late": True}]
        except BusError, TimeoutError:
            return [{"is_late": True}]

    async def _ask_kubelet(self, node: str, path: str, query: str) -> list[Object]:
        try:
            async with asyncio.timeout(REPORT_TIMEOUT_S):
                return [await self._api.call("GET", f"{path_of('nodes', None, node, 'proxy')}/{path}/", query)]
        except ApiError as error:
            # A Node without a kubelet, as in a test, must not keep its Services from working.
            if error.code < HTTPStatus.INTERNAL_SERVER_ERROR or path == REPORT_PATH:
                return [{}] if error.code in REFUSAL_CODES else []
            return _silence_of(node, path)
        except BusError, TimeoutError:
            return _silence_of(node, path)

    async def _read_output(self, log: ContainerLog) -> tuple[str, bool]:
        """Return a log and True, or a note to show in its place and False."""
        try:
            async with asyncio.timeout(REPORT_TIMEOUT_S):
                return await read_log(self._api, log, LOG_LINES, MAX_LOG_BYTES), True
        except (ApiError, BusError, TimeoutError) as error:
            return f"(cannot read the log: {str(error) or 'the kubelet does not respond'})", False


def or_else[Item, Result](
    rule: Callable[[Item, Facts], Result], substitute: Callable[[Item, Exception], Result]
) -> Callable[[Item, Facts], Result]:
    """Return a rule whose error affects only its own object, so that one object cannot hide the others of a list."""

    def apply(item: Item, facts: Facts) -> Result:
        try:
            return rule(item, facts)
        except MissingFactsError:
            raise
        except Exception as error:  # noqa: BLE001 - an object can have any content, and the error becomes the result
            return substitute(item, error)

    return apply


def undiagnosed(found: Object, error: Exception) -> Diagnosis:
    return failed(found, f"it cannot be diagnosed: {describe_error(error)}")


def describe_error(error: Exception) -> str:
    return error.message if isinstance(error, ApiError) else f"{type(error).__name__}: {error}"


def describe_unredacted(error: ApiError) -> str:
    return f"its cause is not shown, because the Secrets to redact cannot be read: {error.message}"


def _silence_of(node: str, path: str) -> list[Object]:
    """Return the answer from which the rules learn that a kubelet has not responded."""
    if path == TRAFFIC_PATH:
        return [{"silent": [f"kubelet@{node}"]}]
    return [{"is_late": True}] if path in (REPORT_PATH, SETUP_PATH) else []


def _namespaces_in(diagnosis: Diagnosis) -> tuple[str, ...]:
    """A chain of causes can leave the object's namespace, and a note can quote a Pod of another.

    The result is empty for a cluster-scoped object, whose controller can have read any Secret.
    """
    if "/" not in diagnosis.causes[0].subject:
        return ()
    # A subject can be a reference, whose name may contain a slash and whose namespace may be invalid too.
    keys = (each.subject.partition(" ")[2] for each in (*diagnosis.causes, *diagnosis.notes))
    subjects = {match[1] for key in keys if (match := re.match(r"([a-z\d-]+)/", key))}
    quoted = {name for note in diagnosis.notes for name in re.findall(r"\bPod ([a-z\d-]+)/", note.text)}
    return tuple(sorted(subjects | quoted))


async def read_redactor(
    api: ApiClient, namespaces: Sequence[str] = (), pods: Iterable[Object] | None = None
) -> Redactor:
    """Return a redactor for the present and former Secrets of some namespaces, by default of all.

    `pods` saves listing their Pods.
    """

    async def list_in_namespaces(resource: str) -> list[Object]:
        return [each for name in namespaces or [""] for each in await list_objects(api, resource, name or None)]

    secrets = await list_in_namespaces("secrets")
    former, complete_since_s = await read_former_secrets(api, namespaces)  # second, so that no version is in neither
    pods = await list_in_namespaces("pods") if pods is None else pods
    by_key = {key_of(pod): pod for pod in pods if not namespaces or pod["metadata"]["namespace"] in namespaces}
    redactor = Redactor([*secrets, *former], by_key.values())
    for key, name in find_unknown_secrets(by_key.values(), [*secrets, *former], complete_since_s).items():
        redactor.withhold_output(key, kubelet_uid(cast("Pod", by_key[key])), name, termination_messages(by_key[key]))
    return redactor


async def read_log(api: ApiClient, log: ContainerLog, lines: int, max_bytes: int) -> str:
    """Return the last lines of a log. If they are too large, return fewer, because the API would cut off their end."""
    path = path_of("pods", log.namespace, log.pod, "log")
    query = {"container": log.container, "previous": str(log.previous).lower(), "limitBytes": max_bytes}
    while True:
        options = urlencode({**query, "tailLines": lines})
        text = await api.call("GET", path, options, decode=lambda body: bytes(body).decode(errors="replace")) or ""
        if len(text.encode()) < max_bytes or lines <= 1:
            return text
        lines = math.ceil(lines / 4)


async def list_objects(api: ApiClient, resource: str, namespace: str | None = None) -> list[Object]:
    """List a resource, by default in all namespaces. Unlike the items of a List, the objects have their kind.

    Secrets are listed without Helm's release records.
    """
    fields = WITHOUT_HELM_RELEASES if resource == "secrets" else ""
    return _items(await api.list(resource, namespace, field_selector=fields))


async def list_workloads(api: ApiClient, namespace: str | None = None) -> list[Object]:
    """Return the workloads, Jobs and Pods. The Pods are listed last, to include those that a status counts."""
    return [each for name in (*POD_OWNERS.values(), "pods") for each in await list_objects(api, name, namespace)]


def _items(found: Object) -> list[Object]:
    head = {"apiVersion": found["apiVersion"], "kind": found["kind"].removesuffix("List")}
    return [head | item for item in found["items"]]
