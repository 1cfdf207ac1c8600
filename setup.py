"""Lists the packages, and adds the description. Everything else is in setup.cfg.

The links in kubus/ cannot be relied on here, because they are text files in an unpacked zip archive and are missing
from a source distribution. The packages below them are therefore found in their real directories, which `package_dir`
in setup.cfg maps into `kubus`.
"""

import re
import shutil
from pathlib import Path

from setuptools import find_packages, setup
from setuptools.command.build_py import build_py

LINKED = ("actors", "bus", "configs", "runtime")


class CleanBuild(build_py):
    def run(self) -> None:
        # A clone keeps build/ from earlier builds, whose deleted files would enter the wheel.
        for stale in (Path(self.build_lib, name) for name in ("kubus", *LINKED)):
            if stale.is_dir() and stale.resolve().is_relative_to(Path("build").resolve()):
                shutil.rmtree(stale)
        super().run()


def description() -> str:
    """Return the README without its images and relative links, which lead nowhere on a package index."""
    text = re.sub(r"(?m)^<img .*\n\n", "", Path("README.md").read_text(encoding="utf-8"))
    return re.sub(r"\[([^][]+)\]\((?!https?:|#)[^)]+\)", r"\1", text)


packages = set(find_packages(include=["kubus", "kubus.*"]))
packages |= {f"kubus.{name}" for top in LINKED for name in find_packages(include=[top, f"{top}.*"])}
setup(packages=sorted({*packages, "kubus.examples"}), long_description=description(), cmdclass={"build_py": CleanBuild})
