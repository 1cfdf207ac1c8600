"""Combines a scenario, manifests and samples for the command line and for `kubus_cluster.explore`."""

import os
import shlex
import sys
import warnings
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import msgspec

from kubus import progress
from kubus.actors.kubelet.messages import ExecResponse
from kubus.api.config import ClusterConfig
from kubus.api.meta import Object, key_of
from kubus.cluster.client.manifests import Manifest, parse_manifest
from kubus.cluster.up.records import running_config
from kubus.explore.exploration import Exploration
from kubus.explore.operators import OperatorSpec
from kubus.explore.options import Options
from kubus.explore.report import Report
from kubus.explore.samples import DEFAULT_CHANGES, with_generated_steps
from kubus.explore.scenario import SECTIONS, ExplorationError, Function, Scenario, build_scenario, load_scenario
from kubus.explore.stand_in.installation import plan_installation
from kubus.explore.stand_in.sandbox import why_unavailable
from kubus.explore.testbed import adapt_config, start_cluster
from kubus.harness.cluster import ResettableCluster
from kubus.runtime.user_files.files import find_files, log_warning
from kubus.unchecked import expect_check


def read_manifests(manifests: Sequence[Manifest]) -> list[Object]:
    """Raises ExplorationError."""
    objects = []
    for manifest in manifests:
        try:
            if not (parsed := parse_manifest(manifest)):
                raise ExplorationError(f"{manifest}: contains no objects")
        except (OSError, ValueError) as error:
            raise ExplorationError(str(error)) from error
        objects += parsed
    return objects


def read_samples(manifests: Sequence[Manifest]) -> list[Object]:
    """Read samples such as Kubebuilder's, whose directory has a kustomization and one file for each API version."""
    sources: list[Manifest] = []
    for manifest in manifests:
        found = []
        if isinstance(manifest, str | os.PathLike) and os.path.isdir(manifest):
            try:
                files = [file for file in find_files(Path(manifest), log_warning) if file.stem != "kustomization"]
                found = [obj for file in files for obj in parse_manifest(file)]
            except (OSError, ValueError) as error:
                raise ExplorationError(str(error)) from error
        sources.append(found or manifest)
    objects = read_manifests(sources)
    return list({(obj["apiVersion"].rpartition("/")[0], obj["kind"], key_of(obj)): obj for obj in objects}.values())


def choose_operator(
    install: Sequence[Manifest], warn: Callable[[str], None], *, deployment: str, sandbox: bool, **fields: Any
) -> OperatorSpec:
    """`fields` are those of `OperatorSpec`. Raises ExplorationError."""
    if not install:
        return OperatorSpec(deployment=deployment, **fields)
    if not fields["command"]:
        raise ExplorationError("name the command that stands in for the Deployment of the installed manifests")
    operator = OperatorSpec(installation=plan_installation(read_manifests(install), deployment), **fields)
    if sandbox and (reason := why_unavailable()):
        warn(f"Warning: the operator runs without a sandbox, and in one job by default: {reason}")
        return operator
    return replace(operator, sandbox=sandbox)


def complete_scenario(
    scenario: Scenario, operator: OperatorSpec, samples: Sequence[Manifest], changes: int
) -> Scenario:
    """Add the steps for the samples, and let all commands of an installed operator succeed. Raises ExplorationError."""
    if changes not in (0, DEFAULT_CHANGES) and not samples:
        raise ValueError("explore(changes=...) has no effect without `samples`")
    if scenario.servers and not operator.sandbox:
        raise ExplorationError("the scenario's `servers` are reachable only from the sandbox, which needs --install")
    installed = operator.installation.objects if operator.installation else ()
    if installed:
        scenario = replace(scenario, responses=[*scenario.responses, ExecResponse("*")])
    return with_generated_steps(scenario, read_samples(samples), installed, changes) if samples else scenario


def explore_in_test(
    cluster: ResettableCluster,
    command: Sequence[str | os.PathLike[str]] = (),
    *,
    actor: str = "",
    deployment: str = "",
    scenario: str | os.PathLike[str] | None = None,
    setup: Sequence[Function | Mapping[str, Any]] = (),
    steps: Sequence[Function | Mapping[str, Any]] = (),
    checks: Sequence[Function | Mapping[str, Any]] = (),
    ignore: Sequence[Mapping[str, str]] = (),
    responses: Sequence[Mapping[str, Any]] = (),
    servers: Sequence[Mapping[str, Any]] = (),
    install: Sequence[Manifest] = (),
    samples: Sequence[Manifest] = (),
    changes: int = DEFAULT_CHANGES,
    sandbox: bool = True,
    service_account: str = "",
    own_rbac: bool = False,
    disable_controllers: Sequence[str] = (),
    raise_on_finding: bool = True,
    **options: Any,
) -> Report:
    """Implement `kubus_cluster.explore`. See docs/reference/exploration.md."""
    __tracebackhide__ = True
    if isinstance(command, str | os.PathLike):
        raise TypeError('pass the command as a list, as in explore(["python", "my_operator.py"])')
    if any(isinstance(manifests, str | os.PathLike | Mapping) for manifests in (install, samples)):
        raise TypeError('pass manifests as a list, as in install=["install.yaml"]')
    actions = build_scenario(
        Path.cwd(), setup=setup, steps=steps, checks=checks, ignore=ignore, responses=responses, servers=servers
    )
    if scenario is not None:
        loaded = load_scenario(Path(scenario))
        sections = {name: [*getattr(loaded, name), *getattr(actions, name)] for name in SECTIONS}
        actions = Scenario(**sections, is_resumable=False, change=None)
    operator = choose_operator(
        install,
        warnings.warn,
        command=[os.fspath(word) for word in command],
        actor=actor,
        deployment=deployment,
        service_account=service_account,
        own_rbac=own_rbac,
        sandbox=sandbox,
    )
    options.setdefault("replay", os.environ.get("KUBUS_EXPLORE_REPLAY", ""))
    chosen = Options(**options)
    config: ClusterConfig = msgspec.structs.replace(
        running_config(cluster.data_dir), kubernetes_version=cluster.kubernetes_version
    )
    adapted = adapt_config(config, operator, disable_controllers)
    test = os.environ.get("PYTEST_CURRENT_TEST", "").rpartition(" (")[0]
    is_suitable = adapted == config and chosen.jobs == 1 and not install
    exploration = Exploration(
        complete_scenario(actions, operator, samples, changes),
        operator,
        cluster if is_suitable else lambda: start_cluster(adapted, real=cluster.real and not install),
        chosen,
        lambda fault: f"KUBUS_EXPLORE_REPLAY={shlex.quote(fault)} pytest {shlex.quote(test)}",
    )
    with progress.enabled(sys.stderr):
        report = exploration.run()
    if report.conduct is None and not report.is_cut_short:  # the operator has not got through the scenario
        raise ExplorationError(str(report))
    if not report.verdict.passed and raise_on_finding:
        raise AssertionError(str(report))
    expect_check("explore", report, report.verdict)
    return report
