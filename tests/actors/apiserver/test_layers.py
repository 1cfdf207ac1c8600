"""import-linter ignores a module that belongs to no layer."""

import configparser
import re
from pathlib import Path

ROOT = Path(__file__).parents[3]


def test_every_module_of_the_api_server_belongs_to_a_layer():
    config = configparser.ConfigParser()
    config.read(ROOT / "setup.cfg")
    layers = tuple(f"{name}." for name in re.findall(r"[\w.]+", config["importlinter:contract:apiserver"]["layers"]))
    package = ROOT / "actors" / "apiserver"
    files = [path.relative_to(package) for path in package.rglob("*.py") if path.name != "__init__.py"]
    assert files
    assert [file for file in files if not ".".join(file.parts).startswith(layers)] == []
