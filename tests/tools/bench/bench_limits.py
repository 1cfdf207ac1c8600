"""Reruns the tests that state limits in seconds, with inputs of full size, and enforces the limits.

Usage: python -m tests.tools.bench.bench_limits [PYTEST_OPTION ...]
"""

import os
import subprocess
import sys

from tests.support.pages import ROOT
from tests.support.speed import BENCHMARK_VARIABLE


def main() -> int:
    files = [
        path for path in sorted((ROOT / "tests").rglob("test_*.py")) if "tests.support.speed import" in path.read_text()
    ]
    command = [sys.executable, "-m", "pytest", "--capture=no", "--verbose", *sys.argv[1:], *files]
    return subprocess.run(command, cwd=ROOT, env=os.environ | {BENCHMARK_VARIABLE: "1"}, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
