"""A fake cluster with a virtual clock, on which a generator plays the operator."""

import contextlib
import threading
from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import orjson

from kubus.actors.apiserver.fault_injection.messages import (
    InjectRequest,
    ObjectChange,
    RecordedRequest,
    RecordingReply,
)
from kubus.explore import baseline, exploration, observer, run, schedule, timers
from kubus.explore.exploration import Exploration
from kubus.explore.operators import Operator, OperatorSpec
from kubus.explore.options import Options
from kubus.explore.report import Report
from kubus.explore.scenario import Action, IgnoreRule, Scenario
from kubus.explore.states import CRD_RESOURCE

SPEC = OperatorSpec(["operator"])
VIRTUAL_TIMEOUT_S = 2000.0
WIDGETS = "widgets.example.com"
WITHOUT_DELETION = IgnoreRule("operator", path="reaction")  # for generated steps that delete nothing


class FakeTestbed(Operator):
    """Both the testbed and its operator. `script` sends requests for one ConfigMap, and yields its pauses."""

    def __init__(self, script: Callable[[FakeTestbed], Iterator[float]], scenario: Scenario) -> None:
        super().__init__(SPEC, None)
        self.operator, self.scenario, self._script = self, scenario, script
        self.now, self.watched = 0.0, ["configmaps"]
        self.cluster, self._is_in_step = self, False
        self.is_resumable = False

    def begin_run(self, cancelled, command_timeout_s) -> None:
        self._running, self._wakes_at, self._revision = iter(()), 0.0, 1
        self._requests, self._changes, self._has_fault, self._has_fired = [], [], "", False
        self.is_blocked, self.is_requested, self.written = False, False, threading.Event()
        self.spec_value, self.stored, self._output, self._latest = "", {}, "", {}

    def end_run(self) -> None:
        self._running, self.is_resumable = iter(()), False

    def install_definitions(self) -> None:
        assert not self.scenario.setup

    def start(self) -> None:
        self._running, self._wakes_at = self._script(self), self.now

    def kill(self) -> None:
        self._running = iter(())

    def pids(self) -> list[int]:
        return []

    def print(self, text: str) -> None:
        self._output += f"{text}\n"

    def _read_output(self) -> str:
        return self._output

    def date(self, delay_s: float = 0.0) -> datetime:
        return datetime(2026, 1, 1, tzinfo=UTC) + timedelta(seconds=self.now + delay_s)

    def is_busy(self, is_runnable) -> bool:
        return False

    @contextlib.contextmanager
    def separate_connection(self) -> Iterator[None]:
        self._is_in_step = True
        yield
        self._is_in_step = False

    def sleep(self, seconds: float) -> None:
        if self._is_in_step and (self.written.is_set() or not self.is_requested):
            return  # virtual time must not run out while the step's thread waits for a CPU
        self.now += seconds
        assert self.now < VIRTUAL_TIMEOUT_S, "the exploration does not end"
        if self.now >= self._wakes_at:
            self._wakes_at = self.now + next(self._running, VIRTUAL_TIMEOUT_S)

    def request(self, request) -> RecordingReply | None:
        if isinstance(request, InjectRequest):
            self._has_fault, self.is_blocked = request.write.type if request.write else "", request.blocked
            self._has_fired &= not request.begins_run
            return None
        requests, changes, self._requests, self._changes = self._requests, self._changes, [], []
        self._latest |= {change.key: change for change in changes}
        changes = changes if request.revision else list(self._latest.values())
        return RecordingReply(self._revision, requests, changes, self.watched, 0, self.is_blocked, self._has_fired)

    def send(self, verb: str, name: str = "a", subresource: str = "", resource: str = "configmaps", **outcome) -> None:
        self._requests.append(RecordedRequest(self.now, verb, "", resource, subresource, "default", name, **outcome))

    def write(self, annotations: dict[str, str]) -> bool:
        if self._has_fault:
            self.send("patch", code=500, fault=self._has_fault)
            self.is_blocked, self._has_fault, self._has_fired = self._has_fault == "kill", "", True
            return False
        self._revision += 1
        metadata = {"name": "a", "namespace": "default", "uid": "1", "annotations": annotations}
        self._changes.append(
            ObjectChange("configmaps", "default/a", self._revision, orjson.dumps({"metadata": metadata}))
        )
        self.send("patch", changed=True)
        self.written.set()
        return True

    def store(self, data: dict[str, str] | None, name: str = "b", status=None, **metadata) -> None:
        """Change or delete an owned ConfigMap without a request."""
        self._revision += 1
        self.stored[name] = data
        metadata |= {
            "name": name,
            "namespace": "default",
            "uid": name,
            "ownerReferences": ([{"name": "owner"}] if not status else []),
        }
        body = orjson.dumps({"metadata": metadata, "data": data, "status": status}) if data else b""
        self._changes.append(ObjectChange("configmaps", f"default/{name}", self._revision, body))

    def put(self, resource: str, name: str, *, verb: str = "", metadata=None, **content) -> None:
        """Store an object of any resource, or delete it if it has no content. With `verb`, the operator has done so."""
        self._revision += 1
        if resource == WIDGETS:
            self._changes.append(ObjectChange(CRD_RESOURCE, WIDGETS, 1, orjson.dumps({"metadata": {"name": WIDGETS}})))
        metadata = {"name": name, "namespace": "default", "uid": name, "creationTimestamp": "", **(metadata or {})}
        body = orjson.dumps({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": metadata, **content})
        self._changes.append(ObjectChange(resource, f"default/{name}", self._revision, body * bool(content)))
        self.stored[name] = content
        if verb:
            self.send(verb, name, resource=resource, code=201 if verb == "create" else 200, changed=True, uid=name)

    def disturb(self, resource, obj, patch) -> bool:
        self.store(patch and patch["data"])
        return True

    def read(self) -> bool:
        fault, self._has_fault = self._has_fault and "read-error", ""
        self._has_fired |= bool(fault)
        self.send("get", code=500 if fault else 200, fault=fault)
        return not fault


def use_virtual_time(monkeypatch, testbed: FakeTestbed, *more_modules) -> None:
    clock = SimpleNamespace(sleep=testbed.sleep, monotonic=lambda: testbed.now, time=lambda: testbed.date().timestamp())
    for module in (baseline, exploration, observer, run, schedule, timers, *more_modules):
        monkeypatch.setattr(module, "time", clock)
    calendar = SimpleNamespace(now=lambda zone: testbed.date(), fromisoformat=datetime.fromisoformat)
    monkeypatch.setattr(observer, "datetime", calendar)


def explore_script(
    monkeypatch, script, checks=(), *, step=None, ignore=(), fault="500", watches=True, variants=None, **options
) -> Report:
    scenario = options.pop("scenario", None) or Scenario([], [Action("step", step)] if step else [], checks, ignore)
    if variants:
        scenario = replace(scenario, steps=[*scenario.steps] * 3, variants=variants, ignore=[WITHOUT_DELETION])
    testbed = FakeTestbed(script, scenario)
    testbed.watched *= watches
    monkeypatch.setattr(exploration, "Testbed", lambda *arguments: testbed)
    use_virtual_time(monkeypatch, testbed)
    journal = options.pop("journal", None)
    chosen = Options(faults=fault.split() or None, **options)
    return Exploration(scenario, SPEC, lambda: SimpleNamespace(end=list), chosen, str, journal_file=journal).run()


def request_work(api):
    api.is_requested = True
