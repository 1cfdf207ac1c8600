"""A scenario: what happens before the operator starts, the steps that it must react to, and the user's checks."""

import contextlib
import inspect
import os
import re
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from kubus.actors.kubelet.messages import ExecResponse, HttpResponse
from kubus.api.errors import ApiError
from kubus.api.merge_patch import merge_patch
from kubus.api.meta import Object
from kubus.client.commands import environment_for
from kubus.cluster.client.manifests import DISCOVERY_TIMEOUT_S, discover_resource, parse_manifest
from kubus.cluster.redirection.redirection import OtherClusterError, Redirection, Scope, lasting_redirection
from kubus.errors import KubusError
from kubus.explore.changes import FieldChange
from kubus.explore.states import Difference
from kubus.harness.cluster import ResettableCluster
from kubus.harness.guardian import start_guarded
from kubus.runtime.user_files.documents import MANIFESTS, Document, KeyPath, Rules, parse_document
from kubus.runtime.user_files.files import UserFileError, base_directory, decode_text, log_warning, read_bytes, shorten

COMMAND_TIMEOUT_S = 600.0  # allows for an image build in the setup
CANCELLATION_POLL_S = 0.2
MAX_OUTPUT_CHARS = 2000  # of a failed command
SECTIONS = ("setup", "steps", "checks", "ignore", "responses", "servers")

Function = Callable[[ResettableCluster], object]


class ExplorationError(KubusError):
    """The exploration cannot run. The message is for the user.

    Either the scenario is invalid, or the operator cannot complete it even without faults.
    """


class _InvalidEntryError(ExplorationError):
    def __init__(self, section: str, index: int, problem: str) -> None:
        super().__init__(f"entry {index + 1} of {section}: {problem}")
        self.place = (section, index)


class StepFailedError(ExplorationError):
    """A step failed without any fault."""

    def __init__(self, step: int, message: str) -> None:
        super().__init__(message)
        self.step = step


class OperatorError(StepFailedError):
    """The operator does not start or does not finish a step, without any fault."""

    def __init__(self, step: int, message: str, output: str) -> None:
        super().__init__(step, message)
        self.output = output


class ActionError(Exception):
    """A step or check failed."""


class CancelledError(Exception):
    """The exploration has ended, so the run's result is not needed."""


@dataclass(frozen=True)
class _ShellCommand:
    text: str
    directory: Path


@dataclass(frozen=True)
class Action:
    description: str
    work: Function | _ShellCommand
    objects: Sequence[Object] = ()  # that the action applies

    def perform(
        self, cluster: ResettableCluster, cancelled: threading.Event, timeout_s: float = COMMAND_TIMEOUT_S
    ) -> None:
        """Raises ActionError if the work fails or returns False, and CancelledError."""
        if cancelled.is_set():
            raise CancelledError
        try:
            if isinstance(self.work, _ShellCommand):
                _run_command(self.work, cluster, cancelled, timeout_s)
            elif self.work(cluster) is False:
                raise ActionError(f"{self.description}: returned False")
        except (ApiError, AssertionError, LookupError) as error:
            raise ActionError(f"{self.description}: {type(error).__name__}: {error}") from error


class IgnoreRule(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Selects differences that the user accepts. `*` matches any text, and a path includes the fields below it."""

    resource: str
    name: str = "*"
    path: str = "*"

    def matches(self, difference: Difference) -> bool:
        resource, name, path = (re.escape(each).replace(r"\*", ".*") for each in (self.resource, self.name, self.path))
        return bool(
            re.fullmatch(resource, difference.resource)
            and re.fullmatch(name, difference.name)
            and re.fullmatch(rf"{path}([.\[].*)?", difference.path)
        )


class PodLabels(msgspec.Struct, frozen=True):
    """The labels that the matching Pods give themselves once they run."""

    labels: dict[str, str]
    pod: str = "*"


Response = ExecResponse | HttpResponse | PodLabels


@dataclass(frozen=True)
class Server:
    """A shell command that stands in for a TCP port of the matching Pods."""

    run: str
    port: int
    pod: str = "*"
    service_port: int = 0  # if a Service offers the port under another number
    directory: Path = Path()


@dataclass(frozen=True)
class Scenario:
    setup: Sequence[Action]
    steps: Sequence[Action]
    checks: Sequence[Action]
    ignore: Sequence[IgnoreRule] = ()
    responses: Sequence[Response] = ()
    servers: Sequence[Server] = ()
    variants: Sequence[Variant] | None = None  # set if the steps are generated
    # Whether the API objects are all the state that the steps leave, and the first step creates the samples.
    is_resumable: bool = False
    change: FieldChange | None = None  # that the second step of a generated scenario makes

    def without_ignored(self, differences: Iterable[Difference]) -> list[Difference]:
        return [difference for difference in differences if not any(rule.matches(difference) for rule in self.ignore)]

    def until(self, step: int) -> Scenario:
        return replace(self, steps=self.steps[:step])

    def describe_step(self, step: int) -> str:
        return f"step {step} ({self.steps[step - 1].description})" if step else "the start of the operator"


@dataclass(frozen=True)
class Variant:
    """The scenarios for one changed field of a sample."""

    field: str
    updated: Scenario  # creates the sample, changes the field, and changes it back
    direct: Scenario  # creates the changed sample
    is_guess: bool = False


class _Target(msgspec.Struct, forbid_unknown_fields=True, kw_only=True):
    resource: str
    name: str
    namespace: str | None = "default"  # ignored for a cluster-scoped resource


class _Patch(_Target, forbid_unknown_fields=True, kw_only=True):
    merge: dict[str, Any]
    subresource: str | None = None


def load_scenario(path: Path) -> Scenario:
    """Read a scenario file. Raises ExplorationError."""
    try:
        rules = Rules(MANIFESTS.limits, line_depth=4, is_setting=_is_setting)  # down to steps[0].patch.merge
        document = parse_document(read_bytes(path, allow_pipe=True), str(path), rules)
        return build_scenario(base_directory(path), **_validate_sections(document))
    except OSError as error:
        raise ExplorationError(f"{path}: {error.strerror}") from error
    except UserFileError as error:
        raise ExplorationError(str(error)) from error
    except _InvalidEntryError as error:
        raise ExplorationError(str(document.error(error.place, str(error)))) from error


def load_fault_names(path: Path) -> list[str]:
    """Read a file with one fault on each line, and comments after `#`. Raises ExplorationError."""
    try:
        lines = decode_text(read_bytes(path, allow_pipe=True), str(path)).splitlines()
    except OSError as error:
        raise ExplorationError(f"{path}: {error.strerror}") from error
    except UserFileError as error:
        raise ExplorationError(str(error)) from error
    return [name for line in lines if (name := line.partition("#")[0].strip())]


def _is_setting(place: KeyPath) -> bool:
    """Return whether a place in a scenario is outside its manifests and patches."""
    return place[2:3] != ("apply",) and place[2:4] != ("patch", "merge")


def _validate_sections(document: Document) -> dict[str, list[Any]]:
    for duplicate in document.duplicates:
        if _is_setting(duplicate.place):
            raise duplicate.error(document.source)
    document.warn_about_duplicates(log_warning)
    if not isinstance(document.value, dict):
        raise document.error((), f"expected a map with the keys {', '.join(SECTIONS)}")
    for section, entries in document.value.items():
        if section not in SECTIONS:
            raise document.error((section,), f"unknown key {shorten(section)}; expected {', '.join(SECTIONS)}")
        if not isinstance(entries, list | None):
            raise document.error((section,), f"{section}: expected a list")
    return {section: entries or [] for section, entries in document.value.items()}


def build_scenario(directory: Path, **sections: Sequence[Function | Mapping[str, Any]]) -> Scenario:
    """Build a scenario from functions and from entries as in a scenario file. Raises ExplorationError."""
    parsed: dict[str, list[Any]] = {section: [] for section in SECTIONS}
    for section, entries in sections.items():
        for index, entry in enumerate(entries):
            try:
                if section == "ignore":
                    parsed[section].append(msgspec.convert(entry, IgnoreRule))
                elif section == "responses":
                    parsed[section].append(_parse_response(entry))
                elif section == "servers":
                    parsed[section].append(_parse_server(entry, directory))
                else:
                    parsed[section].append(_parse_entry(entry, directory))
            except (OSError, ValueError) as error:
                raise _InvalidEntryError(section, index, str(error)) from error
    return Scenario(**parsed, is_resumable=False, change=None)


def apply_action(objects: Sequence[Object]) -> Action:
    names = ", ".join(f"{obj['kind']} {obj['metadata']['name']}" for obj in objects)
    return Action(f"apply {names}", lambda cluster: [apply_leniently(cluster, obj) for obj in objects], objects)


def apply_leniently(cluster: ResettableCluster, obj: Object) -> object:
    """Apply an object. Unlike `kubectl apply`, server-side apply refuses nulls, repeated list keys and an old UID."""
    try:
        return cluster.apply(obj)
    except ApiError as error:
        if "webhook" in error.message:
            raise
        resource, name, namespace = locate(obj, cluster)
        unset = dict.fromkeys(("uid", "resourceVersion", "managedFields", "namespace"))
        plain = merge_patch({}, obj | {"metadata": obj["metadata"] | unset})
        try:
            return cluster.create(resource, plain, namespace)
        except ApiError as refusal:
            if refusal.reason != "AlreadyExists":
                raise
            return cluster._with_api(lambda api: api.patch(resource, name, plain, namespace))


def locate(
    obj: Object, cluster: ResettableCluster, timeout_s: float = DISCOVERY_TIMEOUT_S
) -> tuple[str, str, str | None]:
    """Return the resource, name and namespace of an object. Raises LookupError if its kind is not served."""
    resource, is_namespaced = cluster._with_api(lambda api: discover_resource(api, obj, timeout_s))
    return resource, obj["metadata"]["name"], (obj["metadata"].get("namespace") or "default") if is_namespaced else None


def missing_namespaces(objects: Sequence[Object]) -> list[Object]:
    """Return the Namespaces that the objects name but do not define."""
    defined = {"default", *(obj["metadata"]["name"] for obj in objects if obj["kind"] == "Namespace")}
    names = {obj["metadata"].get("namespace") or "default" for obj in objects} - defined
    return [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}} for name in sorted(names)]


def _parse_response(entry: object) -> Response:
    kinds: dict[str, Any] = {"exec": ExecResponse, "http": HttpResponse, "labels": PodLabels}
    if not isinstance(entry, Mapping) or len(keys := kinds.keys() & entry.keys()) != 1:
        raise ValueError("expected either `exec: COMMAND`, `http: METHOD PATH` or `labels: {...}`")
    kind = kinds[keys.pop()]
    if unknown := [key for key in entry if key not in kind.__struct_fields__]:
        raise ValueError(f"unknown key {shorten(str(unknown[0]))}; expected {', '.join(kind.__struct_fields__)}")
    response: Response = msgspec.convert(entry, kind)
    for key, (lowest, highest) in {"exit_code": (0, 255), "port": (0, 65535), "status": (200, 599)}.items():
        if not lowest <= entry.get(key, lowest) <= highest:
            raise ValueError(f"{key} must be between {lowest} and {highest}")
    if not re.fullmatch(r"\*|[A-Z*]+ [/*][^\s?]*", entry.get("http", "*")):
        raise ValueError("http must be a method and a path without a query, such as GET /healthz")
    return response


def _parse_server(entry: object, directory: Path) -> Server:
    keys = ("run", "port", "pod", "service_port")
    if isinstance(entry, Mapping) and (unknown := [key for key in entry if key not in keys]):
        raise ValueError(f"unknown key {shorten(str(unknown[0]))}; expected {', '.join(keys)}")
    server = msgspec.convert(entry, Server)
    if not (0 < server.port <= 65535 and 0 <= server.service_port <= 65535):
        raise ValueError("a port must be between 1 and 65535")
    return replace(server, directory=directory)


def _parse_entry(entry: Function | Mapping[str, Any], directory: Path) -> Action:
    if inspect.iscoroutinefunction(entry) or inspect.isgeneratorfunction(entry) or inspect.isasyncgenfunction(entry):
        raise ValueError("a call would not run the body of this function; remove `async` and `yield`")
    if callable(entry):
        return Action(getattr(entry, "__name__", "function"), entry)
    kind, value = next(iter(entry.items())) if isinstance(entry, Mapping) and len(entry) == 1 else ("", None)
    if kind == "apply" and value != "" and isinstance(value, str | os.PathLike | Mapping | list):
        return apply_action(parse_manifest(value if isinstance(value, Mapping | list) else directory / value))
    if kind == "patch":
        patch = msgspec.convert(value, _Patch)
        return Action(f"patch {patch.resource} {patch.name}", partial(_patch, patch))
    if kind == "delete":
        target = msgspec.convert(value, _Target)
        return Action(f"delete {target.resource} {target.name}", partial(_delete, target))
    if kind == "run" and isinstance(value, str):
        return Action(f"run {value.strip()}", _ShellCommand(value, directory))
    raise ValueError("expected one of `apply: PATH`, `apply: {...}`, `patch: {...}`, `delete: {...}` or `run: COMMAND`")


def _patch(patch: _Patch, cluster: ResettableCluster) -> None:
    cluster._with_resource(
        patch.resource,
        patch.namespace,
        lambda api, resource, scope: api.patch(resource, patch.name, patch.merge, scope, subresource=patch.subresource),
    )


def _delete(target: _Target, cluster: ResettableCluster) -> None:
    # As with kubectl, the dependents of a Job are deleted too.
    cluster._with_resource(
        target.resource,
        target.namespace,
        lambda api, resource, scope: api.delete(resource, target.name, scope, propagation="Background"),
    )


def redirect(cluster: ResettableCluster, kubeconfig: Path | None = None) -> Redirection:
    """Keep a program from the user's other clusters. An operator has its own `kubeconfig`. Raises ExplorationError."""
    try:
        if kubeconfig:
            return Redirection(cluster.data_dir, Scope.COMMAND, kubeconfig=kubeconfig)
        return lasting_redirection(cluster.data_dir, Scope.COMMAND)
    except OtherClusterError as error:
        raise ExplorationError(str(error)) from None


def _run_command(
    command: _ShellCommand, cluster: ResettableCluster, cancelled: threading.Event, timeout_s: float
) -> None:
    environment, enter = redirect(cluster).launch(environment_for(cluster.data_dir))
    process, guardian = start_guarded(
        [*cluster._async._enter_network, "sh", "-c", command.text],
        enter,
        cwd=command.directory,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    )
    with process, contextlib.closing(guardian):
        try:
            output = _wait_for_output(process, cancelled, timeout_s)
        except AssertionError, CancelledError:
            with contextlib.suppress(ProcessLookupError):  # the whole group has just exited
                os.killpg(process.pid, signal.SIGKILL)
            raise
    if process.returncode:
        raise AssertionError(f"exit status {process.returncode}\n{output[-MAX_OUTPUT_CHARS:]}".strip())


def _wait_for_output(process: subprocess.Popen[bytes], cancelled: threading.Event, timeout_s: float) -> str:
    deadline = time.monotonic() + timeout_s
    while not cancelled.is_set():
        try:
            return process.communicate(timeout=CANCELLATION_POLL_S)[0].decode(errors="replace")
        except subprocess.TimeoutExpired:
            if time.monotonic() > deadline:
                raise AssertionError(f"timed out after {timeout_s:g} s (--command-timeout)") from None
    raise CancelledError
