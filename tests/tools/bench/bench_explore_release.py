"""The time until `kubus explore` reports each planted bug, in this checkout and in the last release.

Run it with `python -m tests.tools.bench.bench_explore_release [OPERATOR ...]`. A round takes about 20 minutes. The two
sides take turns, and each time is that of the whole command with `--fail-fast`.
"""

import argparse
import statistics

from tests.processes.operators.planted_bugs import SYMPTOMS
from tests.tools.bench import bench_requests
from tests.tools.bench.bench_explore import seconds_to_first_finding
from tests.tools.bench.bench_requests import Programs
from tests.tools.bench.figures import Figures, medians, rounded


def times(programs: Programs, names: list[str], rounds: int) -> Figures:
    sides = list(programs.items())
    for name in names * rounds:
        for side, program in sides:
            seconds = seconds_to_first_finding([str(program)], name)
            print(f"{name}, {side}: {seconds:.1f} s", flush=True)
            yield f"{side}.{name}", seconds
        sides.reverse()


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("names", nargs="*", metavar="OPERATOR", default=[*SYMPTOMS], help=", ".join(SYMPTOMS))
    parser.add_argument("--rounds", type=int, default=1)
    options = parser.parse_args()
    if unknown := set(options.names) - set(SYMPTOMS):
        parser.error(f"unknown operator: {', '.join(sorted(unknown))}")
    found = medians(bench_requests.figures({"times": lambda programs: times(programs, options.names, options.rounds)}))
    rows = {name: (found[f"checkout.{name}"], found[f"release.{name}"]) for name in options.names}
    rows["**Median**"] = tuple(map(statistics.median, zip(*rows.values(), strict=True)))
    print("| Operator | This checkout | Last release | Ratio |\n|---|---|---|---|")
    for name, (ours_s, theirs_s) in rows.items():
        print(f"| {name} | {rounded(ours_s)} s | {rounded(theirs_s)} s | {ours_s / theirs_s:.2f} |")


if __name__ == "__main__":
    main()
