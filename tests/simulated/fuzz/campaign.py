"""Coverage-guided fuzzing of Kubus' own parsers with atheris: `tox -e fuzz -- [--seconds N] [TARGET ...]`.

A target is a module in `parsers/` with two functions:

    seeds() -> list[bytes]    valid inputs that the fuzzer starts from
    run(data) -> bool         parses one input and returns whether it was accepted; any exception is a finding

An input that fails is saved in `findings/TARGET/`. Rename the file after the fault and commit it with the fix:
`test_parsers.py` replays every seed and finding in the default test run, without atheris.
"""

import argparse
import importlib
import subprocess
import sys
from pathlib import Path
from types import ModuleType

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
FINDINGS = HERE / "findings"
CORPUS = ROOT / "build" / "fuzz"  # kept between runs, so that each run continues the previous one
INPUT_TIMEOUT_S = 25  # a slower input is reported as a hang
MEMORY_LIMIT_MB = 2048
MAX_INPUT_BYTES = 8192  # longer than the 4,300 digits that int() accepts


def target_names() -> list[str]:
    return sorted(path.stem for path in (HERE / "parsers").glob("[a-z]*.py"))


def load(name: str) -> ModuleType:
    return importlib.import_module(f"tests.simulated.fuzz.parsers.{name}")


def findings_of(name: str) -> list[Path]:
    return sorted((FINDINGS / name).glob("*"))


def fuzz(name: str, seconds: int) -> None:
    """Fuzz one target in this process. libFuzzer exits the process, with a nonzero status after a finding."""
    import atheris

    with atheris.instrument_imports(include=["kubus"]):
        target = load(name)
        seeds = target.seeds()
        for seed in seeds:  # also instruments the modules that are imported on first use
            target.run(seed)
    corpus = CORPUS / name
    for directory in (corpus, FINDINGS / name):
        directory.mkdir(parents=True, exist_ok=True)
    for number, seed in enumerate(seeds):
        (corpus / f"seed-{number}").write_bytes(seed)
    options = {
        "max_total_time": seconds,
        "timeout": INPUT_TIMEOUT_S,
        "rss_limit_mb": MEMORY_LIMIT_MB,
        "max_len": MAX_INPUT_BYTES,
        "artifact_prefix": f"{FINDINGS / name}/",
        "verbosity": 0,
        "print_final_stats": 1,
    }
    atheris.Setup([name, str(corpus), *(f"-{key}={value}" for key, value in options.items())], target.run)
    atheris.Fuzz()


def main() -> int:
    parser = argparse.ArgumentParser(description="Fuzz the parsers of Kubus, one after another.")
    parser.add_argument("targets", nargs="*", metavar="TARGET", help=f"default: all of {', '.join(target_names())}")
    parser.add_argument("--seconds", type=int, default=60, help="time for each target (default: 60)")
    options = parser.parse_args()
    if unknown := set(options.targets) - set(target_names()):
        parser.error(f"unknown target {', '.join(sorted(unknown))}; choose from {', '.join(target_names())}")
    failed = []
    for name in options.targets or target_names():
        print(f"Fuzzing {name} for {options.seconds} s", flush=True)
        program = f"from tests.simulated.fuzz.campaign import fuzz; fuzz({name!r}, {options.seconds})"
        if subprocess.run([sys.executable, "-c", program], cwd=ROOT).returncode:
            failed.append(name)
    for name in failed:
        print(
            f"{name} failed. The input is in {FINDINGS / name}; "
            "`pytest tests/simulated/fuzz/test_parsers.py` replays it."
        )
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
