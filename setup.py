"""Lists the packages. Everything else is in setup.cfg.

The links in kubus/ cannot be relied on here, because they are text files in an unpacked zip archive and are missing
from a source distribution. The packages below them are therefore found in their real directories, which `package_dir`
in setup.cfg maps into `kubus`.
"""

from setuptools import find_packages, setup

LINKED = ("actors", "bus", "configs", "runtime")
ALIASES = ("actors", "bus", "runtime")  # in kubus/former_names/

packages = set(find_packages(include=["kubus", "kubus.*"], exclude=["kubus.former_names.*"]))
packages |= {f"kubus.{name}" for top in LINKED for name in find_packages(include=[top, f"{top}.*"])}
setup(packages=sorted({*packages, "kubus.examples", *ALIASES}))
