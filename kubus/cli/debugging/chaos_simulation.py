"""`kubus chaos --simulate`: run seeds in a deterministic simulation of the whole cluster."""

import functools
import random
import re
import shlex
import signal
from collections.abc import Callable, Collection
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
from click.core import ParameterSource

from kubus.cli.parameter_types import PathType
from kubus.cli.shared_options import echo, echo_data, fail
from kubus.cluster import exits

if TYPE_CHECKING:
    from kubus.simulation.campaign.records import RunOptions, RunResult

MAX_SEED = 2**32 - 1
MAX_NODES = 250  # the default Pod network has 256 subnets
OWN_PARAMETERS = ("seeds", "config", "manifests", "nodes", "control_plane_nodes", "jobs", "keep", "trace", "no_shrink")
SHARED_PARAMETERS = ("simulate", "seed", "duration", "faults", "shrink")


class _SeedRange(click.ParamType):
    name = "a:b"

    def convert(self, value: Any, parameter: click.Parameter | None, context: click.Context | None) -> range:
        bounds = re.fullmatch(r"([0-9]{1,10}):([0-9]{1,10})", value)
        if bounds is None or not int(bounds[1]) < int(bounds[2]) <= MAX_SEED + 1:
            self.fail(f"expected a range such as 0:100, with 0 <= A < B <= {MAX_SEED + 1}", parameter, context)
        return range(int(bounds[1]), int(bounds[2]))


class _FaultNumbers(click.ParamType):
    name = "numbers"

    def convert(self, value: Any, parameter: click.Parameter | None, context: click.Context | None) -> list[int]:
        if not re.fullmatch(r"none|[0-9]{1,6}(,[0-9]{1,6})*", value):
            self.fail("expected fault numbers such as 2,5, or none", parameter, context)
        return [] if value == "none" else [int(number) for number in value.split(",")]


_OPTIONS = (
    click.option(
        "--simulate",
        is_flag=True,
        help="Use a deterministic simulation instead of a running cluster. The following options need this one.",
    ),
    click.option("--seeds", type=_SeedRange(), help="Run the seeds from A up to, but not including, B."),
    click.option("--config", type=PathType(), help="Simulate the nodes, custom actors and manifests of this config."),
    click.option(
        "-f",
        "--filename",
        "manifests",
        type=PathType(),
        multiple=True,
        help="Also apply the manifests in this file or directory. Can be repeated.",
    ),
    click.option("--nodes", type=click.IntRange(1, MAX_NODES), default=3, show_default=True, help="Number of workers."),
    click.option(
        "--control-plane-nodes",
        type=click.IntRange(1, 7),
        default=3,
        show_default=True,
        help="Number of control-plane nodes.",
    ),
    click.option("--jobs", type=click.IntRange(1, 1024), help="Number of seeds to run at once. Default: one per core."),
    click.option("--keep", type=_FaultNumbers(), help="Inject only these faults of the seed, such as 2,5 or none."),
    click.option("--no-shrink", is_flag=True, help="Report a failure without searching for its fewest faults."),
    click.option("--trace", is_flag=True, help="Print the logs of all actors and the changes of all objects."),
)


def with_simulation(run_on_cluster: Callable[..., None]) -> Callable[..., None]:
    """Add the options of a simulation to `kubus chaos`, and refuse those that do not apply to the selected mode."""

    @functools.wraps(run_on_cluster)
    def select_mode(*, simulate: bool, **values: Any) -> None:
        if simulate:
            names = {parameter.name for parameter in click.get_current_context().command.params}
            _refuse_given(names.difference(OWN_PARAMETERS, SHARED_PARAMETERS), "cannot be used with --simulate")
            _simulate(values)
        else:
            _refuse_given(OWN_PARAMETERS, "needs --simulate")
            run_on_cluster(**{name: value for name, value in values.items() if name not in OWN_PARAMETERS})

    command: Callable[..., None] = select_mode
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


def _given(names: Collection[str | None]) -> list[click.Parameter]:
    context = click.get_current_context()
    return [
        parameter
        for parameter in context.command.params
        if parameter.name in names and context.get_parameter_source(parameter.name or "") is ParameterSource.COMMANDLINE
    ]


def _refuse_given(names: Collection[str | None], reason: str) -> None:
    if given := _given(names):
        raise click.UsageError(f"{given[0].opts[-1]} {reason}")


def _simulate(values: dict[str, Any]) -> None:
    import asyncio

    from kubus.runtime.system.cpu_cores import usable_cores
    from kubus.simulation.campaign.workers import run_seeds

    for name, excluded in (
        ("seeds", ["seed"]),
        ("config", ["nodes", "control_plane_nodes"]),
        ("shrink", ["no_shrink", "keep"]),
    ):
        if values[name]:
            _refuse_given(excluded, f"cannot be used with --{name}")
    if values["seed"] is None:
        _refuse_given(["keep"], "needs --seed")
    seeds = values["seeds"] or [random.randrange(MAX_SEED) if values["seed"] is None else values["seed"]]
    options, report = _read_options(values), _Report(values)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    try:
        asyncio.run(run_seeds(options, seeds, values["jobs"] or usable_cores(), report.add))
    except _InvalidInputError as error:
        fail(str(error), exits.USAGE)
    except KeyboardInterrupt:
        echo(report.summary())
        fail("interrupted", exits.INTERRUPTED)
    echo(report.summary())
    raise SystemExit(exits.FAILURE if report.failed else exits.OK)


def _read_options(values: dict[str, Any]) -> "RunOptions":
    from kubus.cluster.up.manifests import ManifestError, read_manifests
    from kubus.runtime.config import ConfigError
    from kubus.simulation.campaign.configs import built_in_config, load_config
    from kubus.simulation.campaign.records import RunOptions
    from kubus.simulation.faults.plan import FAULT_KINDS

    def warn(message: str) -> None:
        echo(f"warning: {message}", err=True)

    kinds = list(FAULT_KINDS) if values["faults"] is None else [word.strip() for word in values["faults"].split(",")]
    if unknown := [kind for kind in kinds if kind not in FAULT_KINDS]:
        raise click.UsageError(
            f"--faults: a simulation has no fault {unknown[0]!r}; choose from {', '.join(FAULT_KINDS)}"
        )
    if not values["duration"] > 0:  # click's range accepts nan
        raise click.UsageError("--duration must be a number")
    path: Path | None = values["config"]
    try:
        config = load_config(path, warn) if path else built_in_config(values["nodes"], values["control_plane_nodes"])
        objects = read_manifests([*(config.manifests or ()), *map(str, values["manifests"])], warn)
    except ConfigError as error:
        fail(str(error), exits.BAD_CONFIG)
    except ManifestError as error:
        fail(str(error), exits.USAGE)
    return RunOptions(
        config,
        values["duration"],
        kinds,
        manifests=[(str(item.file), item.line, item.content) for item in objects],
        kept_faults=values["keep"],
        shrinks=values["keep"] is None and not values["no_shrink"],
        has_trace=values["trace"],
    )


class _InvalidInputError(Exception):
    """An error that would occur with every seed."""


class _Report:
    def __init__(self, values: dict[str, Any]) -> None:
        self.passed = self.failed = 0
        self._virtual_s = self._cpu_s = 0.0
        self._kept_faults = values["keep"] or []
        self._command = ["kubus", "chaos", "--simulate"]
        for parameter in _given(("duration", "faults", "config", "manifests", "nodes", "control_plane_nodes")):
            value = values[parameter.name or ""]
            self._command += [f"{parameter.opts[-1]}={item}" for item in (value if parameter.multiple else [value])]

    def add(self, result: "RunResult") -> None:
        from kubus.simulation.campaign.records import INVALID_INPUT

        if result.invariant == INVALID_INPUT:
            raise _InvalidInputError(result.detail)
        if result.trace_hash and (missing := sorted(set(self._kept_faults).difference(result.fault_numbers))):
            raise _InvalidInputError(f"--keep: seed {result.seed} has no fault {missing[0]}")
        self._virtual_s, self._cpu_s = self._virtual_s + result.virtual_s, self._cpu_s + result.cpu_s
        verdict = f"FAILED {result.invariant}" if result.invariant else "passed"
        facts = f" at {result.virtual_s:.1f} s; faults: {len(result.faults)}; trace hash: {result.trace_hash}"
        lines = [*result.trace, f"seed {result.seed}: {verdict}{facts if result.trace_hash else ''}"]
        if result.invariant:
            self.failed += 1
            kept = ["--keep", ",".join(map(str, result.fault_numbers)) or "none"] if result.trace_hash else []
            replay = shlex.join([*self._command, "--seed", str(result.seed), *kept, "--trace"])
            lines += [f"  {line}" for line in (*result.detail.splitlines(), *result.faults, f"replay: {replay}")]
        else:
            self.passed += 1
        echo_data("\n".join(lines))

    def summary(self) -> str:
        return (
            f"{self.passed} of {self.passed + self.failed} seeds passed; "
            f"{self._virtual_s:.0f} s of virtual time took {self._cpu_s:.1f} s of CPU time"
        )
