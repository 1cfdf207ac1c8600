"""`kubus chaos --simulate`: run seeds in a deterministic simulation of the whole cluster."""

import functools
import random
import re
import shlex
import signal
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
from click.core import ParameterSource

from kubus import progress
from kubus.cli.parameter_types import PathType, SecondsRange
from kubus.cli.shared_options import echo, echo_wrapped, fail
from kubus.cluster import exits

if TYPE_CHECKING:
    from kubus.api.config import ClusterConfig
    from kubus.simulation.campaign.records import RunOptions, RunResult
    from kubus.verdict import Outcome

MAX_SEED = 2**32 - 1
MAX_NODES = 250  # the default Pod network has 256 subnets
ODD_SEED_MASTERS = 5  # in liveness and membership mode; only five masters allow faults of two at once
OWN_PARAMETERS = (
    "seeds", "config", "nodes", "control_plane_nodes", "checks", "check_timeout", "jobs", "keep", "trace", "no_shrink",
    "liveness", "membership", "recovery",
)  # fmt: skip
SHARED_PARAMETERS = ("simulate", "seed", "duration", "faults", "actors", "shrink", "manifests")
USER_PARAMETERS = ("config", "actors", "manifests", "checks", "check_timeout")  # for a test of the user's own code
# The command that replays a seed repeats every other option, so that a new one cannot be forgotten.
UNREPEATED_PARAMETERS = ("simulate", "seed", "seeds", "jobs", "keep", "trace", "shrink", "no_shrink")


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
        help="Use a deterministic simulation instead of a running cluster. The options after this one require "
        "--simulate.",
    ),
    click.option(
        "--seeds", type=_SeedRange(), help="A range of seeds, as A:B. Run the seeds from A up to, but not including, B."
    ),
    click.option(
        "--liveness",
        is_flag=True,
        help="Keep a majority of the control-plane nodes healthy, make all faults permanent, and require that the "
        "cluster still makes progress. By default, a run with an odd seed has five control-plane nodes.",
    ),
    click.option(
        "--membership",
        is_flag=True,
        help="Add, promote, remove and replace members of the datastore during the faults. By default, a run with "
        "an odd seed begins with five control-plane nodes.",
    ),
    click.option(
        "--recovery",
        is_flag=True,
        help="Restore, reset and replace the datastore while workers and clients keep running.",
    ),
    click.option("--config", type=PathType(), help="Simulate the nodes, custom actors and manifests of this config."),
    click.option("--nodes", type=click.IntRange(1, MAX_NODES), default=3, show_default=True, help="Number of workers."),
    click.option(
        "--control-plane-nodes",
        type=click.IntRange(1, 7),
        default=3,
        show_default=True,
        help="Number of control-plane nodes.",
    ),
    click.option(
        "--check",
        "checks",
        multiple=True,
        metavar="MODULE:FUNCTION",
        help="A function that takes the cluster, and raises an exception if its objects are wrong. Can be repeated.",
    ),
    click.option(
        "--check-timeout",
        type=SecondsRange(1, 3600),
        help="Seconds of virtual time within which custom actors must recover and the checks must pass. Default: 60.",
    ),
    click.option("--jobs", type=click.IntRange(1, 1024), help="Number of seeds to run at once. Default: one per core."),
    click.option(
        "--keep",
        type=_FaultNumbers(),
        help="Inject only the seed's faults with these numbers, such as 2,5. With `none`, inject no fault.",
    ),
    click.option(
        "--no-shrink", is_flag=True, help="Report a failure without searching for the fewest faults that reproduce it."
    ),
    click.option("--trace", is_flag=True, help="Print the logs of all actors and the changes of all objects."),
)


def with_simulation(run_on_cluster: Callable[..., None]) -> Callable[..., None]:
    """Add the options of a simulation to `kubus chaos`, and refuse those that do not apply to the selected mode."""

    @functools.wraps(run_on_cluster)
    def select_mode(*, simulate: bool, **values: Any) -> None:
        if simulate:
            names = {parameter.name for parameter in click.get_current_context().command.params}
            refuse_given(names.difference(OWN_PARAMETERS, SHARED_PARAMETERS), "cannot be used with --simulate")
            _simulate(values)
        else:
            refuse_given(OWN_PARAMETERS, "needs --simulate")
            run_on_cluster(**{name: value for name, value in values.items() if name not in OWN_PARAMETERS})

    command: Callable[..., None] = select_mode
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


def given_parameters(names: Collection[str | None]) -> list[click.Parameter]:
    context = click.get_current_context()
    return [
        parameter
        for parameter in context.command.params
        if parameter.name in names and context.get_parameter_source(parameter.name or "") is ParameterSource.COMMANDLINE
    ]


def refuse_given(names: Collection[str | None], reason: str) -> None:
    if given := given_parameters(names):
        raise click.UsageError(f"{given[0].opts[-1]} {reason}")


def _simulate(values: dict[str, Any]) -> None:
    import asyncio

    from kubus.runtime.system.capacity import usable_cores
    from kubus.simulation.campaign.workers import run_seeds
    from kubus.verdict import overall_outcome

    for name, excluded in (
        ("seeds", ["seed"]),
        ("config", ["nodes", "control_plane_nodes"]),
        ("liveness", ["duration", *USER_PARAMETERS]),
        ("membership", [*USER_PARAMETERS]),
        ("recovery", ["membership", "duration", "nodes", "control_plane_nodes", *USER_PARAMETERS]),
        ("shrink", ["no_shrink", "keep"]),
    ):
        if values[name]:
            refuse_given(excluded, f"cannot be used with --{name}")
    if values["seed"] is None:
        refuse_given(["keep"], "needs --seed")
    seeds = values["seeds"] or [random.randrange(MAX_SEED) if values["seed"] is None else values["seed"]]
    options, report = _read_options(values), _Report(values)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    try:
        with progress.waiting("Simulating the seeds", total=len(seeds)) as work:

            def add(result: RunResult) -> None:
                report.add(result)
                work.advance()

            def describe(seed: int, text: str) -> None:
                work.detail = f"seed {seed} {text}"

            asyncio.run(run_seeds(options, seeds, values["jobs"] or usable_cores(), add, describe))
    except _InvalidInputError as error:
        fail(str(error), exits.USAGE)
    except KeyboardInterrupt:
        echo(report.summary())
        fail("interrupted", exits.INTERRUPTED)
    echo(report.summary())
    raise SystemExit(overall_outcome(report.outcomes).exit_status)


def _read_options(values: dict[str, Any]) -> RunOptions:
    from kubus.chaos.planning.fault_names import list_names, simulated_kinds
    from kubus.cluster.up.manifests import ManifestError, read_manifests
    from kubus.runtime.config import ConfigError
    from kubus.simulation.campaign.configs import built_in_config, load_config
    from kubus.simulation.campaign.records import CHECK_TIMEOUT_S, RunOptions
    from kubus.simulation.faults.plan import AIMED_FAULT_KINDS, FAULT_KINDS, OPTIONAL_KINDS
    from kubus.simulation.liveness.plan import MIN_MASTERS, PERMANENT_KINDS
    from kubus.simulation.membership.plan import MEMBER_FAULT_KINDS
    from kubus.simulation.recovery.disasters import DISASTER_KINDS

    def warn(message: str) -> None:
        echo(f"warning: {message}", err=True)

    known, scope = (AIMED_FAULT_KINDS, " with --actor") if values["actors"] else (FAULT_KINDS, "")
    odd_seed_config = None
    if values["liveness"]:
        known, scope = PERMANENT_KINDS, " with --liveness"
        if values["control_plane_nodes"] < MIN_MASTERS:
            raise click.UsageError(f"--liveness needs at least {MIN_MASTERS} control-plane nodes")
    elif values["membership"]:
        known, scope = MEMBER_FAULT_KINDS, " with --membership"
    elif values["recovery"]:
        known, scope = DISASTER_KINDS, " with --recovery"
    if (values["liveness"] or values["membership"]) and not given_parameters(["control_plane_nodes"]):
        odd_seed_config = built_in_config(values["nodes"], ODD_SEED_MASTERS)
    kinds = list(known) if values["faults"] is None else simulated_kinds(map(str.strip, values["faults"].split(",")))
    known = known if values["liveness"] or values["recovery"] else known | OPTIONAL_KINDS
    if unknown := [kind for kind in kinds if kind not in known]:
        raise click.UsageError(
            f"--faults: a simulation{scope} has no fault {unknown[0]!r}; choose from {list_names(known)}"
        )
    for name in ("duration", "check_timeout"):
        if values[name] is not None and not values[name] > 0:  # click's range accepts nan
            raise click.UsageError(f"--{name.replace('_', '-')} must be a number")
    if malformed := [check for check in values["checks"] if not re.fullmatch(r"[\w.]+:[\w.]+", check)]:
        raise click.UsageError(f"--check: expected MODULE:FUNCTION, such as checks:check_sites, not {malformed[0]!r}")
    path: Path | None = values["config"]
    try:
        config = load_config(path, warn) if path else built_in_config(values["nodes"], values["control_plane_nodes"])
        objects = read_manifests([*(config.manifests or ()), *map(str, values["manifests"])], warn)
    except ConfigError as error:
        fail(str(error), exits.BAD_CONFIG)
    except ManifestError as error:
        fail(str(error), exits.USAGE)
    actors = _select_actors(config, values["actors"])
    if actors and not values["checks"]:
        warn("without --check, only a crash, stuck work or a built-in invariant can fail a seed")
    return RunOptions(
        config,
        values["duration"],
        kinds,
        manifests=[(str(item.file), item.line, item.content) for item in objects],
        kept_faults=values["keep"],
        shrinks=values["keep"] is None and not values["no_shrink"],
        has_trace=values["trace"],
        actors=actors,
        checks=list(values["checks"]),
        check_timeout_s=values["check_timeout"] or CHECK_TIMEOUT_S,
        is_liveness=values["liveness"],
        odd_seed_config=odd_seed_config,
        changes_members=values["membership"],
        is_recovery=values["recovery"],
    )


def _select_actors(config: ClusterConfig, names: Sequence[str]) -> list[str]:
    """Return the custom actors that have these names or roles."""
    from kubus.bus.address import role_of
    from kubus.simulation.campaign.configs import custom_actors

    actors = custom_actors(config)
    if unknown := [name for name in names if name not in (*actors, *map(role_of, actors))]:
        advice = f"choose from {', '.join(actors)}" if actors else "pass a --config that has `actors` in a node"
        raise click.UsageError(f"--actor: the simulation has no custom actor {unknown[0]!r}; {advice}")
    return [actor for actor in actors if actor in names or role_of(actor) in names]


class _InvalidInputError(Exception):
    """An error that would occur with every seed."""


class _Report:
    def __init__(self, values: dict[str, Any]) -> None:
        self.outcomes: Counter[Outcome] = Counter()
        self._virtual_s = self._cpu_s = 0.0
        self._kept_faults, self._has_kept_faults = values["keep"] or [], values["keep"] is not None
        self._command = ["kubus", "chaos", "--simulate"]
        for parameter in given_parameters({*OWN_PARAMETERS, *SHARED_PARAMETERS}.difference(UNREPEATED_PARAMETERS)):
            value = values[parameter.name or ""]
            for item in value if parameter.multiple else [value]:
                self._command.append(parameter.opts[-1] if item is True else f"{parameter.opts[-1]}={item}")

    def add(self, result: RunResult) -> None:
        from kubus.simulation.campaign.records import INVALID_INPUT

        if result.invariant == INVALID_INPUT:
            raise _InvalidInputError(result.verdict.reasons[0])
        if result.trace_hash and (missing := sorted(set(self._kept_faults).difference(result.fault_numbers))):
            raise _InvalidInputError(f"--keep: seed {result.seed} has no fault {missing[0]}")
        self._virtual_s, self._cpu_s = self._virtual_s + result.total_virtual_s, self._cpu_s + result.cpu_s
        verdict = result.verdict
        self.outcomes[verdict.outcome] += 1
        outcome = "passed" if verdict.passed else f"{verdict.outcome.upper()} {result.invariant}".strip()
        facts = f" at {result.virtual_s:.1f} s; faults: {len(result.faults)}; trace hash: {result.trace_hash}"
        details = str(verdict).removeprefix(f"{verdict.outcome}: ").splitlines()
        if not verdict.passed:
            is_subset = result.trace_hash and (result.invariant or self._has_kept_faults)
            kept = ["--keep", ",".join(map(str, result.fault_numbers)) or "none"] if is_subset else []
            replay = shlex.join([*self._command, "--seed", str(result.seed), *kept, "--trace"])
            details += [*result.faults, f"replay: {replay}"]
        heading = f"seed {result.seed}: {outcome}{facts if result.trace_hash else ''}"
        echo_wrapped("\n".join([*result.trace, heading, *(f"  {line}" for line in details)]))

    def summary(self) -> str:
        from kubus.verdict import Outcome

        others = "".join(
            f", {count} {outcome}" for outcome, count in sorted(self.outcomes.items()) if outcome != "passed"
        )
        return (
            f"{self.outcomes[Outcome.PASSED]} of {self.outcomes.total()} seeds passed{others}; "
            f"{self._virtual_s:.0f} s of virtual time took {self._cpu_s:.1f} s of CPU time"
        )
