"""Generate the schemas, Protobuf descriptors and types, and list what the newest Kubernetes version changes."""

import argparse
import re
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

from kubus.api.features.tables import read_gates
from tests.tools.apigen import decisions, derived, inputs, outputs
from tests.tools.apigen.inputs import InputError, Release


def parse_release(text: str) -> str:
    if not re.fullmatch(r"1\.\d\d\.\d+", text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a Kubernetes release such as 1.37.3")
    return text


def load_releases(added: str | None) -> list[Release]:
    if added:
        inputs.pin_release(added)
    published = inputs.download_definitions(inputs.pinned_versions())
    releases: list[Release] = []
    for version in inputs.pinned_versions():
        release = Release(version, published.get(version, {}), *inputs.reflect_types(version))
        if version not in published:
            release = derived.derive_release(
                releases[-1], replace(release, definitions=inputs.generate_openapi(version))
            )
        releases.append(release)
    return releases


def main() -> int:
    parser = argparse.ArgumentParser("python -m tests.tools.apigen", description=__doc__)
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--add", type=parse_release, metavar="RELEASE", help="first pin the Go modules of this release")
    mode.add_argument("--check", action="store_true", help="write nothing; fail if a file or a gate is out of date")
    parser.add_argument("--gates", type=Path, metavar="FILE", help="versioned_feature_list.yaml of the newest release")
    arguments = parser.parse_args()
    upstream_gates = inputs.read_gate_list(arguments.gates) if arguments.gates else {}

    *_, previous, newest = releases = load_releases(arguments.add)
    changed = outputs.changed_files(outputs.render_files(releases))
    gates = list(decisions.outdated_gates(newest.version, upstream_gates, read_gates()))
    if arguments.check:
        inputs.check_go_programs()
        problems = [*(f"out of date: {path.relative_to(outputs.ROOT)}" for path in changed), *gates]
        print("\n".join(problems) or "The generated files are up to date.")
        return int(bool(problems))
    outputs.write_files(changed)
    print(f"Updated {len(changed)} files. Changes from {previous.version} to {newest.version}:")
    print(*decisions.changed_kinds(previous, newest), *decisions.changed_fields(previous, newest), *gates, sep="\n")
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (InputError, subprocess.CalledProcessError, FileNotFoundError) as error:
        sys.exit(f"error: {error}")
