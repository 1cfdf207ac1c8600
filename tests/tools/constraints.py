"""Chooses versions of the dependencies. Usage: python -m tests.tools.constraints ACTION [OPTION...]

pin             writes constraints.txt and the node image's requirements; uv's `--upgrade` also moves existing pins
install-lowest  installs the lower bound of each library that Kubus imports, for `tox -e lowest`
"""

import subprocess
import sys
from collections.abc import Iterable
from configparser import ConfigParser
from pathlib import Path

from packaging.requirements import Requirement

ROOT = Path(__file__).parents[2]
FILE = ROOT / "constraints.txt"
NODE_FILE = ROOT / "kubus/cluster/provider/requirements.txt"
EXTRAS = ("docs", "kubectl", "lint", "otel", "secretbox", "test")
OLDEST_PYTHON = "3.14"


def declared(extras: Iterable[str] = ()) -> list[Requirement]:
    config = ConfigParser()
    config.read(ROOT / "setup.cfg")
    texts = [config["options"]["install_requires"], *(config["options.extras_require"][name] for name in extras)]
    return [Requirement(line) for text in texts for line in text.splitlines() if line]


def pin(*options: str) -> None:
    _compile([*declared(EXTRAS), "tox"], FILE, *options)
    _compile(declared(["kubectl"]), NODE_FILE, f"--constraints={FILE}")


def _compile(requirements: Iterable[Requirement | str], output: Path, *options: str) -> None:
    command = [sys.executable, "-m", "uv", "pip", "compile", "--quiet", "--no-annotate", f"--output-file={output}"]
    command += ["--universal", f"--python-version={OLDEST_PYTHON}", "--custom-compile-command=tox -e pin"]
    subprocess.run([*command, *options, "-"], input="\n".join(map(str, requirements)), text=True, check=True)


def install_lowest() -> None:
    pins = [
        f"{requirement.name}=={bound.version}"
        for requirement in declared(["otel", "secretbox"])
        for bound in requirement.specifier
        if bound.operator == ">=" and (requirement.marker is None or requirement.marker.evaluate())
    ]
    subprocess.run([sys.executable, "-I", "-m", "pip", "install", "--no-compile", *pins], check=True)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["pin", *uv_options]:
            pin(*uv_options)
        case ["install-lowest"]:
            install_lowest()
        case _:
            sys.exit(__doc__)
