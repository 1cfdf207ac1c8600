"""How much an installation of Kubus slows down `python -c pass`: python -m tests.tools.bench.bench_python_start

Two virtual environments without pip alternate. One is empty, and the other has the wheel and all its dependencies.
"""

import statistics
import subprocess
import sys
import time
from pathlib import Path

from tests.support import installed
from tests.tools.constraints import FILE

PAIRS = 500


def create_python() -> Path:
    home = installed.temporary_directory()
    installed.run(sys.executable, "-m", "venv", "--without-pip", home)
    return home / "bin/python"


def start_s(python: Path) -> float:
    began_s = time.perf_counter()
    subprocess.run([python, "-c", "pass"], cwd=installed.WORKING_DIRECTORY, check=True)
    return time.perf_counter() - began_s


def main() -> None:
    empty, with_kubus = create_python(), create_python()
    installed.run(*installed.PIP, "--python", with_kubus, "install", "--constraint", FILE, installed.built_wheel())
    installed.run(with_kubus, "-c", "from bus import Client")  # the hook is in place
    orders = [(empty, with_kubus), (with_kubus, empty)] * (PAIRS // 2)
    pairs = [{python: start_s(python) for python in order} for order in orders]
    for name, python in (("Empty", empty), ("With Kubus", with_kubus)):
        print(f"{name}: {1000 * statistics.median(pair[python] for pair in pairs):.2f} ms")
    lower, median, upper = statistics.quantiles(pair[with_kubus] / pair[empty] for pair in pairs)
    print(f"Median ratio of {PAIRS} pairs: {median:.3f} (quartiles {lower:.3f} and {upper:.3f})")


if __name__ == "__main__":
    main()
