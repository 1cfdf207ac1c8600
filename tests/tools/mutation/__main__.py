"""Plants one mistake at a time in the product, and prints each that the fast tests do not notice.

A survivor needs a test of behaviour, shows code to delete, or changes nothing that anyone can observe.
"""

import argparse
import ast
import math
import os
import random
import re
import sys
from pathlib import Path

import pytest

from tests.tools.mutation.mutants import Mutant, mutants_of
from tests.tools.mutation.runner import Outcome, Runner
from tests.tools.mutation.subjects import SUBJECTS

PYTEST_OPTIONS = ["--disable-plugin-autoload", "-p", "hypothesispytest", "-p", "timeout", "-qq", "--no-header"]
SOURCE = re.compile(r"(?P<path>[^:]+)(:(?P<first>\d+)(-(?P<last>\d+))?)?")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.tools.mutation", description=__doc__)
    parser.add_argument(
        "sources",
        nargs="+",
        metavar="SOURCE",
        help=f"a directory, FILE, FILE:LINE, FILE:FIRST-LAST, or one of the subjects {', '.join(SUBJECTS)}",
    )
    parser.add_argument("--tests", nargs="+", metavar="PATH", help="the tests to run, instead of the subjects' own")
    parser.add_argument("--tier", default="fast", help="the tiers of these tests (default: fast)")
    parser.add_argument("--max-test-seconds", type=float, default=math.inf, help="leave out tests with more CPU time")
    parser.add_argument("--sample", type=int, metavar="N", help="try only this many mutants, chosen by --seed")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="mutants at once (default: one per core)")
    parser.add_argument("--verbose", action="store_true", help="also print each noticed mutant, with its test")
    options = parser.parse_args()
    if options.jobs < 1 or (options.sample is not None and options.sample < 1):
        parser.error("--jobs and --sample must be positive")
    subjects = [SUBJECTS[name] for name in options.sources if name in SUBJECTS]
    files = [name for name in options.sources if name not in SUBJECTS]
    for source in files:
        path = Path(match["path"]) if (match := SOURCE.fullmatch(source)) else None
        if not path or path.is_absolute() or not (path.is_dir() or (path.suffix == ".py" and path.exists())):
            parser.error(
                f"{source!r} is no subject ({', '.join(SUBJECTS)}), and no module or directory of this checkout"
            )
    if files and not options.tests:
        parser.error(f"name the --tests of {files[0]}")
    options.tests = options.tests or sorted({path for subject in subjects for path in subject.tests.split()})
    options.sources = [*files, *(each for subject in subjects for each in subject.sources.split())]
    return options


def generate(sources: list[str]) -> tuple[dict[Path, ast.Module], list[Mutant]]:
    trees, mutants = {}, []
    for match in map(SOURCE.fullmatch, sources):
        path = Path(match["path"])
        first, last = int(match["first"] or 0), int(match["last"] or match["first"] or sys.maxsize)
        for file in sorted(path.rglob("*.py")) if path.is_dir() else [path]:
            tree = trees.setdefault(file, ast.parse(file.read_text()))
            mutants += [each for each in mutants_of(file, tree) if first <= each.original.lineno <= last]
    return trees, mutants


def main() -> int:
    options = parse_arguments()
    trees, mutants = generate(options.sources)
    if not mutants:
        sys.exit("These sources have no mutants.")
    if options.sample and options.sample < len(mutants):
        mutants = [
            mutants[each] for each in sorted(random.Random(options.seed).sample(range(len(mutants)), options.sample))
        ]
    outcomes: list[Outcome] = []
    with os.fdopen(os.dup(sys.stdout.fileno()), "w", buffering=1) as output:  # pytest captures the original

        def report(outcome: Outcome) -> None:
            outcomes.append(outcome)
            if not outcome.noticed_by:
                print("survived " if outcome.is_reached else "unreached", outcome.mutant, file=output)
            elif options.verbose:
                print("noticed  ", outcome.mutant, " by", outcome.noticed_by, file=output)

        runner = Runner(trees, mutants, report, jobs=options.jobs, max_test_s=options.max_test_seconds)
        status = pytest.main([*PYTEST_OPTIONS, "--tier", options.tier, *options.tests], plugins=[runner])
    if status == pytest.ExitCode.OK:
        print(f"The tests noticed {sum(bool(each.noticed_by) for each in outcomes)} of {len(outcomes)} mutants.")
        if options.max_test_seconds < math.inf:
            print(f"Tests that need more than {options.max_test_seconds:g} s of CPU time were left out.")
    return status


if __name__ == "__main__":
    sys.exit(main())
