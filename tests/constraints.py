"""Writes constraints.txt, which pins Kubus' direct and indirect dependencies to the installed versions.

`tox run -e newest` runs this after its tests. `pip install -c constraints.txt .` installs the tested versions.
"""

from collections.abc import Iterator
from importlib.metadata import requires, version
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

FILE = Path(__file__).parents[1] / "constraints.txt"
HEAD = "# Tested together. Written by `tox run -e newest`; use it as `pip install -c constraints.txt .`\n"
EXTRAS = ("kubectl", "secretbox")


def needed(name: str, extras: tuple[str, ...] = ()) -> Iterator[str]:
    """Yield the names of a package's direct and indirect dependencies on this machine."""
    for text in requires(name) or ():
        one = Requirement(text)
        if one.marker is None or any(one.marker.evaluate({"extra": extra}) for extra in ("", *extras)):
            yield canonicalize_name(one.name)
            yield from needed(one.name, tuple(one.extras))


def main() -> None:
    lines = [f"{name}=={version(name)}\n" for name in sorted(set(needed("kubus", EXTRAS)))]
    FILE.write_text(HEAD + "".join(lines))
    print(f"{FILE}: {len(lines)} releases")


if __name__ == "__main__":
    main()
