"""Runs scenarios on Kubus and on the real control plane, and reports how they differ."""

import argparse
import asyncio
import json
import signal
import sys

from tests.judges.differential.scenarios import campaign, catalog, clusters
from tests.judges.differential.scenarios.runner import ATTEMPTS, Runner
from tests.judges.differential.scenarios.steps import Step


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(campaign.COMMAND, description=__doc__)
    names = f"a generator ({', '.join(catalog.GENERATORS)}), GENERATOR:SEED, a written scenario, or 'written' for all"
    parser.add_argument("names", nargs="*", help=f"{names}; by default all generators")
    parser.add_argument("--seeds", default="0:100", help="FIRST:END; one scenario per seed, the generators take turns")
    parser.add_argument("--steps", help="run only the steps with these indexes, such as 0,1,5")
    parser.add_argument("--show", action="store_true", help="print the steps without running them")
    parser.add_argument("--shrink", type=int, default=campaign.SHRUNK, help="number of differences to shrink")
    parser.add_argument("--attempts", type=int, default=ATTEMPTS, help="runs in which a difference must occur")
    parser.add_argument("--concurrency", type=int, default=campaign.CONCURRENCY, help="scenarios that run at a time")
    parser.add_argument("--gates", choices=("on", "off"), default="", help="set every gate that both sides can set")
    arguments = parser.parse_args()
    for name in arguments.names:
        if name not in ("written", *catalog.WRITTEN) and name.partition(":")[0] not in catalog.GENERATORS:
            parser.error(f"no scenario or generator is named {name}; see --help")
    return arguments


def _scenarios(arguments: argparse.Namespace) -> dict[str, list[Step]]:
    generators = [name for name in arguments.names if name in catalog.GENERATORS]
    names = [name for name in arguments.names if name not in (*generators, "written")]
    if "written" in arguments.names:
        names += catalog.WRITTEN
    if generators or not names:
        names += catalog.generated(range(*map(int, arguments.seeds.split(":"))), generators)
    scenarios = {name: catalog.scenario(name) for name in names}
    if arguments.steps:
        return {name: [steps[int(i)] for i in arguments.steps.split(",")] for name, steps in scenarios.items()}
    return scenarios


async def _compare(endpoints: tuple[clusters.Endpoint, clusters.Endpoint], arguments: argparse.Namespace) -> int:
    async with clusters.connected(endpoints) as planes:
        runner = Runner(planes, arguments.concurrency)
        scenarios = _scenarios(arguments)
        report = await campaign.compare(runner, scenarios, shrunk=arguments.shrink, attempts=arguments.attempts)
    print(*report.failures[: arguments.shrink], report.summary(), sep="\n")
    return 1 if report.failures else 0


def main() -> int:
    arguments = _arguments()
    if arguments.show:
        for name, steps in _scenarios(arguments).items():
            print(name, *(f"  {index}: {json.dumps(step)}" for index, step in enumerate(steps)), sep="\n")
        return 0
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stops the clusters, as Ctrl-C does
    with clusters.started(arguments.gates) as endpoints:
        return asyncio.run(_compare(endpoints, arguments))


if __name__ == "__main__":
    sys.exit(main())
