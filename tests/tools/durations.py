"""Prints the test functions and the files that took longest in a report that KUBUS_TEST_REPORT has requested."""

import argparse
import json
from collections import defaultdict
from pathlib import Path


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.tools.durations", description=__doc__)
    parser.add_argument("report", type=Path)
    parser.add_argument("--rows", type=int, default=40)
    options = parser.parse_args()
    if not options.report.is_file():
        parser.error(f"{options.report} does not exist; set KUBUS_TEST_REPORT to it, and run the tests")
    tests = [entry for entry in map(json.loads, options.report.read_text().splitlines()) if "test" in entry]
    print(f"{len(tests)} tests took {sum(test['seconds'] for test in tests):.0f} s, including their fixtures.")
    for title, separator in (("FUNCTION", "["), ("FILE", "::")):
        groups = defaultdict(list)
        for test in tests:
            groups[test["test"].removeprefix("tests/").partition(separator)[0]].append(test["seconds"])
        print(f"\nSECONDS  TESTS  {title}")
        for selector, seconds in sorted(groups.items(), key=lambda group: -sum(group[1]))[: options.rows]:
            print(f"{sum(seconds):7.1f}  {len(seconds):5}  {selector}")


if __name__ == "__main__":
    main()
