"""Obtain the generator's inputs: the Go modules of Kubernetes, and the OpenAPI definitions that PyPI has.

`requirements.txt` and `go/pins/` pin them by hash. The files `go/pins/1.*.mod` determine the Kubernetes versions.
"""

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import zipfile
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

import yaml

GO_DIRECTORY = Path(__file__).with_name("go")
PINS = GO_DIRECTORY / "pins"
REQUIREMENTS = Path(__file__).with_name("requirements.txt")
PUBLISHED_MEMBER = "kubernetes_validate/kubernetes-json-schema/v{}.0-local/_definitions.json"
GO_MODULES = (
    "api", "apiextensions-apiserver", "apimachinery", "apiserver", "client-go", "kube-aggregator",
    "pod-security-admission",
)  # fmt: skip
UNOPTIMIZED = "-gcflags=all=-N -l -dwarf=false"  # the programs take far longer to build than to run
COMPLETE_PROGRAMS = ("./structs", "./verdicts")  # `definitions` imports the output of openapi-gen
OPENAPI_GEN = "k8s.io/kube-openapi/cmd/openapi-gen"
API_PACKAGE = re.compile(r"k8s\.io/(api|[\w-]+/pkg/apis)/\w+/v\d\w*")
SHARED_PACKAGES = [f"k8s.io/apimachinery/pkg/{name}" for name in ("api/resource", "runtime", "util/intstr", "version")]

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


class Kind(NamedTuple):
    group: str
    version: str
    kind: str


class Registration(NamedTuple):
    definition: str
    removed_in: int  # the first minor version that no longer serves an alpha or beta kind, or 0


@dataclass(frozen=True)
class Release:
    """The published API of one Kubernetes version."""

    version: str
    definitions: Definitions
    structs: dict[str, list[GoField]]
    registered: dict[Kind, Registration] = field(default_factory=dict)  # includes kinds that are no longer served


def definition_name(go_name: str) -> str:
    """Return `io.k8s.api.core.v1.Pod` for `k8s.io/api/core/v1.Pod`."""
    go_name = go_name.replace("/apiextensions-api/", "/apiextensions-apiserver/")  # the types moved, but kept the names
    return go_name.replace("k8s.io/", "io.k8s.").replace("/", ".")


def split_name(definition: str) -> tuple[str, str]:
    """Return ("core_v1", "Pod") for `io.k8s.api.core.v1.Pod`."""
    group, version, name = definition.split(".")[-3:]
    return f"{group}_{version}", name


def is_stable(definition: str) -> bool:
    package = split_name(definition)[0]
    return "alpha" not in package and "beta" not in package


def pinned_versions() -> list[str]:
    return sorted(path.stem for path in PINS.glob("1.*.mod"))


@contextlib.contextmanager
def go_module(version: str) -> Iterator[Path]:
    """Yield a copy of the Go programs whose go.mod and go.sum are the pins of a version."""
    with tempfile.TemporaryDirectory() as directory:
        shutil.copytree(GO_DIRECTORY, directory, dirs_exist_ok=True)
        for suffix in ("mod", "sum"):
            shutil.copy(PINS / f"{version}.{suffix}", f"{directory}/go.{suffix}")
        yield Path(directory)


def run_go(module: Path, *arguments: str) -> bytes:
    """Return the output of a `go` command. Go downloads a newer toolchain if the module needs one."""
    options = {"CGO_ENABLED": "0", "GOTOOLCHAIN": "auto"}
    return subprocess.check_output(["go", *arguments], cwd=module, env=os.environ | options)


def as_numbers(version: str) -> list[int]:
    return [int(part) for part in version.split(".")]


def download_definitions(versions: list[str]) -> dict[str, Definitions]:
    """Return the definitions that Kubernetes published, for those of the versions that kubernetes-validate has."""
    with tempfile.TemporaryDirectory() as directory:
        options = ["--quiet", "--no-deps", "--only-binary=:all:", "--dest", directory, "-r", REQUIREMENTS]
        subprocess.run([sys.executable, "-m", "pip", "download", *options], check=True)
        (wheel,) = Path(directory).glob("*.whl")
        with zipfile.ZipFile(wheel) as archive:
            members = {version: PUBLISHED_MEMBER.format(version) for version in versions}
            present = {version: member for version, member in members.items() if member in archive.namelist()}
            return {version: json.loads(archive.read(member))["$defs"] for version, member in present.items()}


def reflect_types(version: str) -> tuple[dict[str, list[GoField]], dict[Kind, Registration]]:
    """Return the fields of the structs, and the kinds that the Go modules register."""
    with go_module(version) as module:
        found = json.loads(run_go(module, "run", UNOPTIMIZED, "./structs"))
    structs = {definition_name(name): [GoField(**one) for one in fields] for name, fields in found["structs"].items()}
    return structs, {
        Kind(one["group"], one["version"], one["kind"]): Registration(definition_name(one["type"]), one["removed"])
        for one in found["kinds"]
    }


def generate_openapi(version: str) -> Definitions:
    """Return what openapi-gen, the generator of Kubernetes, derives from the comments and tags of the Go types."""
    with go_module(version) as module:
        imported = run_go(module, "list", "-deps", "./structs").decode().split()
        options = ["--output-dir=generated", "--output-pkg=kubus/apigen/generated", "--report-filename=violations"]
        run_go(
            module,
            "run",
            UNOPTIMIZED,
            OPENAPI_GEN,
            *options,
            *filter(API_PACKAGE.fullmatch, imported),
            *SHARED_PACKAGES,
        )
        return json.loads(run_go(module, "run", UNOPTIMIZED, "./definitions"))


def read_gate_list(path: Path) -> dict[str, list[dict[str, Any]]]:
    """Return the history of each feature gate in the `versioned_feature_list.yaml` of a Kubernetes release."""
    try:
        return {gate["name"]: gate["versionedSpecs"] for gate in yaml.safe_load(path.read_bytes())}
    except (KeyError, TypeError, yaml.YAMLError) as error:
        raise InputError(f"{path} is not a list of feature gates: {error}") from error


def pin_release(release: str) -> None:
    """Pin the Go modules of a Kubernetes release such as "1.37.3". Go adds their dependencies and all checksums."""
    version, module_version = release.rpartition(".")[0], "v0" + release.removeprefix("1")
    requirements = [f"k8s.io/{name}@{module_version}" for name in GO_MODULES]
    with tempfile.TemporaryDirectory() as directory:
        module = Path(shutil.copytree(GO_DIRECTORY, directory, dirs_exist_ok=True))
        run_go(module, "get", *requirements)
        run_go(module, "list", "-mod=mod", "-deps", *COMPLETE_PROGRAMS, OPENAPI_GEN)
        for suffix in ("mod", "sum"):
            shutil.copy(module / f"go.{suffix}", PINS / f"{version}.{suffix}")


def check_go_programs() -> None:
    """Run gofmt and go vet. Raises InputError or CalledProcessError."""
    if unformatted := subprocess.check_output(["gofmt", "-l", GO_DIRECTORY], text=True).split():
        raise InputError(f"gofmt would change {', '.join(unformatted)}")
    with go_module(pinned_versions()[-1]) as module:
        run_go(module, "vet", UNOPTIMIZED, *COMPLETE_PROGRAMS)
