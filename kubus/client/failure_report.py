"""The description of the cluster after a timeout of `wait` or a failed test. A section without content is omitted."""

import asyncio
import json
import textwrap
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple, cast

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import Object, key_of
from kubus.api.objects.pods import container_statuses
from kubus.bus import BusError, Client, Directory
from kubus.bus.address import role_of
from kubus.client.pod_access import read_log
from kubus.client.waiting import NOT_WORKING, awaited_objects
from kubus.cluster.client.actor_problems import BUILT_IN_ROLES, HEALTH_TIMEOUT_S
from kubus.cluster.history.changes import FieldChange
from kubus.cluster.history.revisions import Revision
from kubus.diagnosis.controllers import mappings, status_of
from kubus.diagnosis.model import Diagnosis, joined
from kubus.diagnosis.problems import stored_resource
from kubus.diagnosis.reader import Diagnostician, list_objects, list_workloads, read_redactor
from kubus.diagnosis.redaction import Redactor, for_display, format_object
from kubus.diagnosis.rules import pods_of
from kubus.runtime.messages import HealthRequest
from kubus.runtime.user_files.writing import dump_yaml
from kubus.verdict import last_lines

API_TIMEOUT_S = 20.0  # for all requests together, because the test may have broken the API server
# These limits keep a report to a few screens.
MAX_ITEMS = 15
MAX_OBJECT_LINES = 60
MAX_REVISIONS = 25
MAX_CHANGES = 4  # of one revision
MAX_VALUE_LENGTH = 60
MAX_LOGS = 5
MAX_LOG_LINES = 20
MAX_LOG_BYTES = 256 * 1024  # read from the end of an actor's log
MAX_EXCERPT_LINES, MAX_WHOLE_OBJECT_LINES = 12, 20  # keep the message of a WaitError to one screen
INCOMPLETE = "The report is incomplete"
ACTOR_PROBLEMS = "Custom actors"
_ROUTINE_EVENTS = ("serving", "stopped", "request denied")  # the Actors section lists the denials that remain

Sections = dict[str, list[str]]


class TimeoutReport(NamedTuple):
    """Why `wait` timed out. `text` is a summary for one screen, and the other fields are complete."""

    text: str
    causes: tuple[str, ...]
    output: str
    diagnoses: tuple[Diagnosis, ...] = ()
    object_yaml: str = ""


def format_report(sections: Sections, redactor: Redactor) -> str:
    blocks = [
        f"{title}:\n" + textwrap.indent(redactor.redact("\n".join(items)), "  ")
        for title, items in sections.items()
        if items
    ]
    return "\n\n".join(blocks)


async def create_redactor(api: ApiClient) -> Redactor:
    return await read_redactor(api)


async def read_api_sections(api: ApiClient) -> tuple[Sections, Redactor]:
    """Return the sections that describe API objects. If a request fails, return the complete ones and the error."""
    sections: Sections = {}
    redactor = Redactor(())
    try:
        async with asyncio.timeout(API_TIMEOUT_S):
            redactor = await create_redactor(api)
            sections["Custom resources"] = _first(await _describe_custom_resources(api, redactor), "objects")
            diagnostician = Diagnostician(api)
            problems = await diagnostician.explain_problems(awaited_objects(await list_workloads(api)))
            redactor.names |= diagnostician.names
            sections["Not ready"] = [line for each in problems for line in each.summary()]
            redactor.withhold_events(events := await list_objects(api, "events"))
            sections["Warning Events"] = _describe_warnings(events)
            sections |= await _read_failed_logs(api, redactor, await list_objects(api, "pods"))
    except (ApiError, BusError, TimeoutError) as error:
        sections[INCOMPLETE] = [str(error) or "the API server did not respond"]
    return sections, redactor


async def describe_timeout(
    api: ApiClient, diagnostician: Diagnostician, reason: str, found: Object | None, actors: Sections, *, all_pods: bool
) -> TimeoutReport:
    """Add the diagnoses and the logs of failed containers to a reason and to `describe_custom_actors`, redacted."""
    async with asyncio.timeout(API_TIMEOUT_S):
        redactor = await create_redactor(api)
        objects = awaited_objects(await list_workloads(api)) if all_pods else [found] if found else []
        diagnoses = await diagnostician.explain_problems(objects)
        pods = {key_of(pod): pod for owned in await diagnostician.evaluate(pods_of, objects) for pod in owned}
        logs = await _read_failed_logs(api, redactor, cast("Iterable[Object]", pods.values()))
    redactor.names |= diagnostician.names
    redactor.keep_names_of([found] if found else [])
    reasons = [] if diagnoses and reason == NOT_WORKING else [reason]
    summaries = ["\n".join(diagnosis.summary()) for diagnosis in diagnoses]
    problems = actors.get(ACTOR_PROBLEMS, [])
    causes = tuple(redactor.redact(cause.strip()) for cause in (*reasons, *summaries, *problems))
    object_yaml = "" if found is None else for_display(format_object(found, redactor))
    text = "\n".join([*reasons, *summaries[:1], *map(_in_one_line, diagnoses[1:])])
    if found and (excerpt := _object_excerpt(found, object_yaml, redactor, is_explained=bool(diagnoses))):
        text += ("\n\n" if diagnoses else ". ") + f"The object was:\n{excerpt}"
    actor_logs = {title: lines for title, lines in actors.items() if title != ACTOR_PROBLEMS}
    excerpts = {title: "\n".join(lines).splitlines()[-MAX_EXCERPT_LINES:] for title, lines in actor_logs.items()}
    details = format_report({ACTOR_PROBLEMS: problems} | excerpts | _main_log(diagnoses, logs), redactor)
    text = "\n\n".join(filter(None, [redactor.redact(text), details]))
    return TimeoutReport(text, causes, format_report(actor_logs | logs, redactor), tuple(diagnoses), object_yaml)


def _in_one_line(diagnosis: Diagnosis) -> str:
    return ". ".join(line.strip().rstrip(".") for line in diagnosis.summary()[:3])


def _describe_conditions(found: Object) -> list[str]:
    conditions = mappings(status_of(found).get("conditions"))
    return [
        joined(f"{each.get('type')}={each.get('status')}", each.get("reason"), each.get("message"))
        for each in conditions
    ]


def _object_excerpt(found: Object, object_yaml: str, redactor: Redactor, *, is_explained: bool) -> str:
    """Return a short object whole. Of a longer one, return the start of its status and a line for each condition."""
    if len(lines := object_yaml.splitlines()) <= MAX_WHOLE_OBJECT_LINES:
        return object_yaml
    if is_explained:
        return ""
    conditions = [f"  - {' '.join(redactor.redact(each).splitlines())}" for each in _describe_conditions(found)]
    if conditions:
        others = {key: value for key, value in found["status"].items() if key != "conditions"}
        lines = redactor.redact(dump_yaml({"status": others})).splitlines()
        shown = ["status:", "  conditions:", *conditions, *lines[1 : max(1, MAX_EXCERPT_LINES - len(conditions))]]
    else:
        shown = lines[lines.index("status:") if "status:" in lines else 0 :][:MAX_EXCERPT_LINES]
    return "\n".join([*shown, "... (the error's `object_yaml` has the whole object)"])


def _main_log(diagnoses: Sequence[Diagnosis], logs: Sections) -> Sections:
    """Return one log, because replicas mostly fail alike."""
    for log in (diagnosis.log for diagnosis in diagnoses):
        if log and log.lines:
            return {_log_title(f"{log.namespace}/{log.pod}", log.container, previous=log.previous): [*log.lines]}
    return next(({title: lines[-MAX_EXCERPT_LINES:]} for title, lines in logs.items() if lines), {})


def _log_title(pod: str, container: str, *, previous: bool) -> str:
    return f"Log of Pod {pod}, container {container}" + (" (previous instance)" if previous else "")


async def describe_custom_actors(client: Client, directory: Directory, data_dir: Path) -> Sections:
    """Return the problems of the custom actors, and the end of their logs."""

    async def fetch_problems(name: str) -> list[str]:
        try:
            health = await client.request(directory.control(name), HealthRequest(), timeout_s=HEALTH_TIMEOUT_S)
        except BusError:
            return [f"{name} does not respond"]
        return [f"{name}: {line}" for line in last_lines(health.detail).splitlines()]

    names = [name for name in directory.names if role_of(name) not in BUILT_IN_ROLES]
    problems = [line for lines in await asyncio.gather(*map(fetch_problems, names)) for line in lines]
    return {ACTOR_PROBLEMS: problems} | read_actor_logs(data_dir, {}, names)


def _first(items: Sequence[str], noun: str, limit: int = MAX_ITEMS) -> list[str]:
    return [*items[:limit], f"... and {len(items) - limit} more {noun}"] if len(items) > limit else list(items)


async def _describe_custom_resources(api: ApiClient, redactor: Redactor) -> list[str]:
    described = []
    for crd in await list_objects(api, "customresourcedefinitions.apiextensions.k8s.io"):
        if resource := stored_resource(crd):
            try:
                found = await list_objects(api, resource)
            except ApiError as error:
                described.append(f"# cannot list {resource}: {error.message}")
                continue
            redactor.keep_names_of(found)
            described += ["\n".join(["---", *_shorten_object(each)]) for each in found]
    return described


def _shorten_object(found: Object) -> list[str]:
    """Return an object's YAML. The status is shortened separately, so that a long spec does not displace it."""
    lines = format_object(found).splitlines()
    split = lines.index("status:") if "status:" in lines else len(lines)
    return [line for part in (lines[:split], lines[split:]) for line in _first(part, "lines", MAX_OBJECT_LINES // 2)]


def _describe_warnings(events: Iterable[Object]) -> list[str]:
    warnings = [event for event in events if event.get("type") == "Warning"]
    warnings.sort(key=lambda event: int(event["metadata"]["resourceVersion"]))
    lines = []
    for event in warnings[-MAX_ITEMS:]:
        about = event.get("involvedObject") or {}
        name = "/".join(filter(None, (about.get("namespace"), about.get("name"))))
        count = event.get("count") or (event.get("series") or {}).get("count") or 1
        repeats = f" ({count} times)" if count > 1 else ""
        lines.append(f"{about.get('kind', '')} {name}: {event.get('reason', '')}: {event.get('message', '')}{repeats}")
    return lines


def _failed_containers(pod: Object) -> Iterator[tuple[str, bool]]:
    """Yield each container that failed or is not ready, and whether the failure is in its previous instance."""
    for status in container_statuses(pod):
        state = status.get("state") or {}
        if "terminated" in state:
            if state["terminated"].get("exitCode"):
                yield status["name"], False
        elif "terminated" in (status.get("lastState") or {}):
            yield status["name"], True
        elif "running" in state and not status.get("ready"):
            yield status["name"], False


async def _read_failed_logs(api: ApiClient, redactor: Redactor, pods: Iterable[Object]) -> Sections:
    failed = [(pod, *found) for pod in pods for found in _failed_containers(pod)]
    sections: Sections = {}
    for pod, container, previous in failed[:MAX_LOGS]:
        substitute = redactor.log_substitute(pod["metadata"]["namespace"], pod["metadata"]["name"])
        try:
            log = substitute or await read_log(api, pod, container, previous=previous, tail=MAX_LOG_LINES)
        except ApiError as error:
            log = f"cannot read the log: {error.message}"
        sections[_log_title(key_of(pod), container, previous=previous)] = log.strip("\n").splitlines()
    return sections


def describe_history(revisions: Iterable[Revision], after_revision: int) -> list[str]:
    """Return one line for each write after the datastore revision `after_revision`."""
    lines = []
    for each in revisions:
        if int(each.resource_version) > after_revision:
            resource = "/".join(filter(None, (each.resource, each.subresource)))
            name = "/".join(filter(None, (each.namespace, each.name)))
            time = each.time.strftime("%H:%M:%S.%f")[:-3] if each.time else ""
            line = " ".join(filter(None, (time, each.author, each.event, resource, name)))
            changes = _first([_describe_change(change) for change in each.changes], "fields", MAX_CHANGES)
            lines.append(f"{line}: {', '.join(changes)}" if changes else line)
    return lines


def _describe_change(change: FieldChange) -> str:
    value = json.dumps(change.new, ensure_ascii=False)
    return f"{change.path}={value}" if len(value) <= MAX_VALUE_LENGTH else change.path


def log_sizes(data_dir: Path) -> dict[str, int]:
    sizes = {}
    for path in (data_dir / "logs").glob("*@*.log"):
        try:
            sizes[path.stem] = path.stat().st_size
        except FileNotFoundError:  # a pool has removed its node meanwhile
            continue
    return sizes


def read_actor_logs(data_dir: Path, sizes_at_start: Mapping[str, int], names: Sequence[str] | None = None) -> Sections:
    """Return what custom actors logged during the test, and the warnings and errors of built-in actors."""
    sections: Sections = {}
    for name, size in sorted(log_sizes(data_dir).items()):
        if names is not None and name not in names:
            continue
        start = sizes_at_start.get(name, 0)
        start = start if start <= size else 0  # the log was rotated
        try:
            with (data_dir / "logs" / f"{name}.log").open("rb") as log:
                log.seek(max(start, size - MAX_LOG_BYTES))
                lines = log.read().decode(errors="replace").splitlines()[1 if size - start > MAX_LOG_BYTES else 0 :]
        except FileNotFoundError:
            continue
        is_custom = role_of(name) not in BUILT_IN_ROLES
        entries = [entry for line in lines if (entry := _format_log_line(line, is_custom=is_custom))]
        sections[f"Log of {name}"] = list(dict.fromkeys(reversed(entries)))[: MAX_LOG_LINES if is_custom else 5][::-1]
    return sections


def _format_log_line(line: str, *, is_custom: bool) -> str:
    try:
        fields = json.loads(line)
        level, event = fields.pop("level"), fields.pop("event")
    except ValueError, LookupError, TypeError, AttributeError:  # the output of `print`, or of another program
        return line.rstrip() if is_custom else ""
    if event in _ROUTINE_EVENTS or not (is_custom or level in ("warning", "error", "critical")):
        return ""
    traceback = str(fields.pop("exception", "")).splitlines()[-MAX_LOG_LINES:]
    details = [f"{key}={value}" for key, value in fields.items() if key not in ("actor", "timestamp")]
    return "\n  ".join([" ".join([f"{level}: {event}", *details]), *traceback])
