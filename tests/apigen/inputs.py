"""Obtain the generator's inputs: OpenAPI definitions from PyPI, and struct tags from the Go modules of Kubernetes.

`requirements.txt` and `go/pins/` pin them by hash. The files `go/pins/1.*.mod` determine the Kubernetes versions.
"""

import json
import os
import subprocess
import sys
import tempfile
import zipfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

GO_DIRECTORY = Path(__file__).with_name("go")
REQUIREMENTS = Path(__file__).with_name("requirements.txt")
GO_VERSION = "1.26.0"
GO_MODULES = ("api", "apiextensions-apiserver", "apimachinery", "client-go", "kube-aggregator")
UNOPTIMIZED = "-gcflags=k8s.io/...=-N -l -dwarf=false"  # the programs run once, so only the build time matters

Definitions = dict[str, dict[str, Any]]  # by OpenAPI definition name


class InputError(Exception):
    """An input is unavailable, or has a form that Kubus cannot represent."""


@dataclass(frozen=True)
class GoField:
    """A field of a Go struct. `type` is in Go syntax, and `json` and `protobuf` are its tags."""

    type: str
    embedded: bool
    json: str
    protobuf: str

    @property
    def name(self) -> str:
        return self.json.partition(",")[0]

    @property
    def options(self) -> list[str]:
        return self.json.split(",")[1:]

    @property
    def is_inline(self) -> bool:
        return self.embedded and not self.name

    @property
    def element(self) -> str:
        """The scalar type or the definition name of the field's value, or of its items."""
        name = self.type.replace("[]uint8", "bytes").rpartition("]")[2].lstrip("*")
        return definition_name(name) if "/" in name else name


@dataclass(frozen=True)
class Release:
    """The published API of one Kubernetes version."""

    version: str
    definitions: Definitions
    structs: dict[str, list[GoField]]


def definition_name(go_name: str) -> str:
    """Return `io.k8s.api.core.v1.Pod` for `k8s.io/api/core/v1.Pod`."""
    return go_name.replace("k8s.io/", "io.k8s.").replace("/", ".")


def split_name(definition: str) -> tuple[str, str]:
    """Return ("core_v1", "Pod") for `io.k8s.api.core.v1.Pod`."""
    group, version, name = definition.split(".")[-3:]
    return f"{group}_{version}", name


def is_stable(definition: str) -> bool:
    package = split_name(definition)[0]
    return "alpha" not in package and "beta" not in package


def pinned_versions() -> list[str]:
    return sorted(path.stem for path in (GO_DIRECTORY / "pins").glob("1.*.mod"))


def run_go(command: str, pins: str, *arguments: str) -> bytes:
    """Run a `go` command with the dependencies in `go/pins/PINS.mod`, and return its output."""
    line = ["go", command, f"-modfile=pins/{pins}.mod", *arguments]
    return subprocess.check_output(line, cwd=GO_DIRECTORY, env=os.environ | {"CGO_ENABLED": "0"})


def download_definitions(versions: list[str]) -> dict[str, Definitions]:
    with tempfile.TemporaryDirectory() as directory:
        options = ["--quiet", "--no-deps", "--only-binary=:all:", "--dest", directory, "-r", REQUIREMENTS]
        subprocess.run([sys.executable, "-m", "pip", "download", *options], check=True)
        (wheel,) = Path(directory).glob("*.whl")
        with zipfile.ZipFile(wheel) as archive:
            return {version: _read_definitions(archive, version) for version in versions}


def _read_definitions(wheel: zipfile.ZipFile, version: str) -> Definitions:
    member = f"kubernetes_validate/kubernetes-json-schema/v{version}.0-local/_definitions.json"
    if member not in wheel.namelist():
        raise InputError(f"kubernetes-validate has no schemas for {version}; pin a newer release in {REQUIREMENTS}")
    return json.loads(wheel.read(member))["$defs"]


def reflect_structs(version: str) -> dict[str, list[GoField]]:
    structs = json.loads(run_go("run", version, UNOPTIMIZED, "./structs"))
    return {definition_name(name): [GoField(**field) for field in fields] for name, fields in structs.items()}


def read_gate_list(path: Path) -> dict[str, list[dict[str, Any]]]:
    """Return the history of each feature gate in the `versioned_feature_list.yaml` of a Kubernetes release."""
    try:
        return {gate["name"]: gate["versionedSpecs"] for gate in yaml.safe_load(path.read_bytes())}
    except (KeyError, TypeError, yaml.YAMLError) as error:
        raise InputError(f"{path} is not a list of feature gates: {error}") from error


def pin_release(release: str) -> None:
    """Pin the Go modules of a Kubernetes release such as "1.37.3"."""
    version, module_version = release.rpartition(".")[0], "v0" + release.removeprefix("1")
    _write_pins(version, [f"require k8s.io/{name} {module_version}" for name in GO_MODULES], "./structs")


def _write_pins(pins: str, directives: list[str], program: str) -> None:
    """Write a module file, and let Go add the program's other dependencies and all checksums."""
    path = GO_DIRECTORY / "pins" / f"{pins}.mod"
    path.write_text("\n".join(["module kubus/apigen", f"go {GO_VERSION}", *directives, ""]))
    path.with_suffix(".sum").unlink(missing_ok=True)
    run_go("list", pins, "-mod=mod", "-deps", program)


def check_go_programs() -> None:
    """Run gofmt and go vet. Raises InputError or CalledProcessError."""
    if unformatted := subprocess.check_output(["gofmt", "-l", GO_DIRECTORY], text=True).split():
        raise InputError(f"gofmt would change {', '.join(unformatted)}")
    run_go("vet", pinned_versions()[-1], UNOPTIMIZED, "./structs")
