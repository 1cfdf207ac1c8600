"""Which files of a custom actor's project are made readable for its user."""

from pathlib import Path

import pytest

from kubus.runtime.sandbox.code import make_python_path_readable

FILES = {
    "actors/shop.py": "import os, lib.prices\ndef later():\n    from settings import PORT\nimport data, link",
    "actors/page.html": "",
    "actors/.env": "",
    "lib/prices.py": "import rates",
    "rates.py": "not Python at all",
    "settings/__init__.py": "",
    "unrelated/__init__.py": "",
    "notes.txt": "",
    "data/pki/ca.key": "",
    "data/stray.py": "",
}
NEEDED = ["actors/page.html", "actors/shop.py", "lib/prices.py", "rates.py", "settings/__init__.py"]


@pytest.fixture
def project(tmp_path) -> Path:
    root = tmp_path / "project"
    for name, text in FILES.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    for path in (root, *root.rglob("*")):
        path.chmod(0o755 if path.is_dir() else 0o644)
    return root


def path_of(project: Path) -> list[str]:
    python_path = [str(project), str(project / "missing"), str(project / "data/pki")]
    return make_python_path_readable(python_path, ["actors.shop"], project.parent / "copies", [project / "data"])


def files_in(directory: str) -> list[str]:
    return sorted(str(path.relative_to(directory)) for path in Path(directory).rglob("*") if path.is_file())


def test_a_readable_project_is_used_in_place(project):
    assert path_of(project) == [str(project)]


@pytest.mark.parametrize("private", [".", "lib", "rates.py"])
def test_only_the_imported_code_of_a_private_project_is_copied(project, private):
    (project / private).chmod(0o700)
    (copy,) = path_of(project)
    assert files_in(copy) == NEEDED


def test_kubus_itself_is_not_copied_from_a_clone(project):
    (project / "kubus").mkdir()
    (project / "kubus/__init__.py").write_text("import unrelated")
    (project / "rates.py").write_text("import kubus")
    project.chmod(0o700)
    (copy,) = path_of(project)
    assert files_in(copy) == NEEDED


def test_private_files_and_links_to_them_are_not_copied(project):
    secret = project.parent / "secret"
    secret.mkdir()
    (secret / "key").write_text("")
    (project / "actors/token").touch(0o600)
    (project / "actors/key.py").symlink_to(secret / "key")
    (project / "actors/key.txt").symlink_to(secret / "key")
    (project / "link").symlink_to(secret)
    project.chmod(0o700)
    (copy,) = path_of(project)
    assert files_in(copy) == NEEDED
