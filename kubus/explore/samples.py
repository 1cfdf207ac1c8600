"""Generates scenarios from sample objects.

The main scenario creates the samples, deletes them and creates them again. Each changed field has a short scenario of
its own, so that a fault does not have to wait for the changes of all other fields.
"""

import copy
import itertools
import json
import re
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from kubus.api.merge_patch import merge_patch
from kubus.api.meta import Object
from kubus.explore.changes import Change, choose_changes
from kubus.explore.operators import delete_if_exists
from kubus.explore.scenario import Action, ExplorationError, Scenario, Variant, apply_action, locate, missing_namespaces
from kubus.harness.cluster import ResettableCluster
from kubus.runtime.user_files.files import shorten

DEFAULT_CHANGES = 20  # each costs two runs; this many cover the top two levels of a typical spec
_CUSTOM_GROUP = re.compile(r".*\..*(?<!\.k8s\.io)/")  # some operators install their own CRDs


def with_generated_steps(
    scenario: Scenario, samples: Sequence[Object], installed: Sequence[Object], max_changes: int
) -> Scenario:
    """Return the scenario with steps for the samples before its own. Raises ExplorationError."""
    existing = [*installed, *samples, *(obj for action in scenario.setup for obj in action.objects)]
    try:
        # Other objects, such as a Secret that a custom resource names, are only created.
        subjects = [sample for sample in samples if _find_schema(sample, existing) is not None]
        subjects = subjects or [sample for sample in samples if _CUSTOM_GROUP.match(sample["apiVersion"])]
        subjects = subjects or [sample for sample in samples if sample["kind"] != "Namespace"] or list(samples)
        choices = [
            [(sample, change) for change in choose_changes(sample, _find_schema(sample, existing) or {})]
            for sample in subjects
        ]
    except (AttributeError, KeyError, TypeError) as error:
        raise ExplorationError(f"the CRD of a sample is invalid: {type(error).__name__}: {error}") from error
    prerequisites = [*missing_namespaces(existing), *(obj for obj in samples if obj not in subjects)]
    prerequisites.sort(key=lambda obj: obj["kind"] != "Namespace")
    base = replace(scenario, setup=[*scenario.setup, apply_action(prerequisites)], checks=[])
    base = replace(base, is_resumable=not scenario.servers)
    create = apply_action(subjects)
    delete = Action(create.description.replace("apply", "delete", 1), partial(_delete, subjects))
    chosen = [choice for turn in itertools.zip_longest(*choices) for choice in turn if choice]
    variants = [_variant(base, subjects, sample, change) for sample, change in chosen[:max_changes]]
    main = replace(base, steps=[create, delete, create, *scenario.steps], checks=scenario.checks, variants=variants)
    return replace(main, is_resumable=False) if scenario.steps or scenario.checks else main


def _find_schema(sample: Object, objects: Sequence[Object]) -> Object | None:
    specs = [obj["spec"] for obj in objects if obj["kind"] == "CustomResourceDefinition"]
    schemas = {
        (f"{spec['group']}/{version['name']}", spec["names"]["kind"]): version["schema"]["openAPIV3Schema"]
        for spec in specs
        for version in spec["versions"]
    }
    return schemas.get((sample["apiVersion"], sample["kind"]))


def _variant(base: Scenario, subjects: Sequence[Object], sample: Object, change: Change) -> Variant:
    name = (f"{sample['kind']}/{sample['metadata']['name']}/" if len(subjects) > 1 else "") + change.field
    patch = change.patch(sample)
    steps = [
        apply_action(subjects),
        Action(f"set {name} to {shorten(json.dumps(change.value))}", partial(_patch, sample, patch)),
        Action(f"change {name} back", partial(_patch, sample, change.reverse_patch(sample))),
    ]
    changed = [merge_patch(copy.deepcopy(obj), patch) if obj is sample else obj for obj in subjects]
    updated = replace(base, steps=steps, change=replace(change.applied_to(sample), field=name))
    return Variant(name, updated, replace(base, steps=[apply_action(changed)]), change.is_guess)


def _patch(sample: Object, patch: Object, cluster: ResettableCluster) -> None:
    """Send a merge patch. An apply could not remove a field that the operator has also written."""
    resource, name, namespace = locate(sample, cluster)
    cluster._with_api(lambda api: api.patch(resource, name, patch, namespace))


def _delete(samples: Sequence[Object], cluster: ResettableCluster) -> None:
    for sample in reversed(samples):  # the operator may delete one sample together with another
        delete_if_exists(cluster, *locate(sample, cluster), propagation="Background")
