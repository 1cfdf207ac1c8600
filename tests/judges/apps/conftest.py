"""Third-party programs from conda-forge, and a cluster with containers to run them against."""

import os
import re
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.conftest import brought_up
from tests.support.cluster import Cluster
from tests.support.pages import ROOT
from tests.support.real_tier import why_not_real

PACKAGES = (
    "traefik",
    "prometheus",
    "opentofu",
    "terraform-provider-kubernetes",
    "kubernetes-helm",
    "tilt",
    "otel-tui",
    "coredns",
    "chart-testing",
)
PROGRAMS = ("traefik", "prometheus", "tofu", "helm", "tilt", "otel-tui", "coredns", "ct")
LINTERS = ("actionlint", "shellcheck")
INSTALL_TIMEOUT_S = 900.0


@pytest.fixture(scope="session")
def prefix(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The conda environment with the programs. It is in $KUBUS_APPS_PREFIX, or else in a temporary directory."""
    directory = Path(os.environ.get("KUBUS_APPS_PREFIX") or tmp_path_factory.mktemp("conda") / "apps")
    if all((directory / "bin" / name).exists() for name in PROGRAMS + LINTERS):
        return directory
    command = [
        "micromamba",
        "create",
        "-y",
        "-p",
        str(directory),
        "--override-channels",
        "-c",
        "conda-forge",
        *PACKAGES,
        *LINTERS,
    ]
    if shutil.which("micromamba") is None:
        pytest.fail(
            f"micromamba is not installed. Install it, or set KUBUS_APPS_PREFIX to a conda environment with the "
            f"conda-forge packages {', '.join(PACKAGES + LINTERS)}",
            pytrace=False,
        )
    done = subprocess.run(command, capture_output=True, text=True, timeout=INSTALL_TIMEOUT_S)
    if done.returncode != 0:
        pytest.fail(f"`{' '.join(command)}` failed:\n{done.stdout[-2000:]}{done.stderr[-2000:]}", pytrace=False)
    return directory


@pytest.fixture(scope="session")
def cluster(prefix: Path) -> Iterator[Cluster]:
    """The cluster that `kubus up` starts without a config."""
    if reason := why_not_real():
        pytest.fail(f"these tests need a cluster with containers, but: {reason}", pytrace=False)
    yield from brought_up(real=True, config=(ROOT / "configs" / "single.yaml").read_text())


@pytest.fixture
def build_image(cluster: Cluster, prefix: Path, tmp_path: Path) -> Callable[[str], None]:
    """A function that builds the image `apps.test/PROGRAM:1` from a Go program."""

    def build(program: str) -> None:
        context = tmp_path / program
        # A position-independent Go program needs the dynamic loader, although it loads no library.
        (loader,) = re.findall(r"^\s+(/\S+) \(0x", subprocess.check_output(["ldd", "/bin/sh"], text=True), re.M)
        for source, target in ((prefix / "bin" / program, program), (loader, loader.lstrip("/"))):
            (context / "root" / target).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(source, context / "root" / target)
        dockerfile = f'FROM scratch\nCOPY root /\nUSER 65534:65534\nENTRYPOINT ["/{program}"]\n'
        (context / "Dockerfile").write_text(dockerfile)
        cluster.kubus("image", "build", str(context), f"apps.test/{program}:1", limit_s=600)

    return build
