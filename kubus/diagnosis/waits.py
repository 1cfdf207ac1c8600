"""Asks the controller manager what it waits for, and follows the objects that block it."""

from collections.abc import Sequence

import msgspec

from kubus.actors.controller_manager.messages import WAITS_PATH, Blocker, WaitReport
from kubus.api.meta import is_terminating
from kubus.diagnosis.facts import Facts, Query
from kubus.diagnosis.model import Diagnosis, amended, because, listed, missing_evidence, progressing
from kubus.diagnosis.pods import diagnose_pod
from kubus.diagnosis.resources import PODS
from kubus.runtime.objects import ReadOnlyObject

MAX_BLOCKERS = 8  # in one chain, which can be a cycle


def describe_waits(found: ReadOnlyObject, facts: Facts) -> list[str]:
    if any(answer.get("is_late") for answer in _ask(facts)):
        return [missing_evidence(["the controller manager"])]
    return [wait.reason for wait in _waits_of(found, facts)]


def explain_blocker(found: ReadOnlyObject, facts: Facts, depth: int = 0) -> Diagnosis | None:
    """Return why an object remains that must be gone before the controller of `found` continues."""
    blocker = next((wait.blocker for wait in _waits_of(found, facts) if wait.blocker), None)
    if blocker is None or depth == MAX_BLOCKERS:
        return None
    if blocker.kind == "Pod" and (pod := facts.get(PODS, blocker.name, blocker.namespace)):
        return diagnose_pod(pod, facts) if is_terminating(pod) else progressing(pod, "it has not been deleted")
    held = _as_object(blocker)
    text = f"it has the finalizers {listed(blocker.finalizers)}" if blocker.finalizers else "it still exists"
    return because(
        amended(progressing(held, text), *describe_waits(held, facts)), explain_blocker(held, facts, depth + 1)
    )


def _ask(facts: Facts) -> Sequence[ReadOnlyObject]:
    return facts.ask(Query(WAITS_PATH)) if facts.explains else []


def _waits_of(found: ReadOnlyObject, facts: Facts) -> list[WaitReport]:
    waits = (wait for answer in _ask(facts) for wait in answer.get("by_uid", {}).get(found["metadata"]["uid"], ()))
    return [msgspec.convert(wait, WaitReport) for wait in waits]


def _as_object(blocker: Blocker) -> ReadOnlyObject:
    return {
        "kind": blocker.kind,
        "metadata": {"namespace": blocker.namespace, "name": blocker.name, "uid": blocker.uid},
    }
