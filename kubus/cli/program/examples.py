"""`kubus examples`: copy the installed examples into a directory."""

from pathlib import Path

import click

import kubus
from kubus.cli.parameter_types import PathType
from kubus.cli.shared_options import echo, fail
from kubus.path_checks import is_regular_file, is_symlink, path_exists

INSTALLED_EXAMPLES_DIR = Path(kubus.__file__).parent / "examples"


@click.command("examples")
@click.argument("directory", type=PathType(file_okay=False), default="examples")
def command(directory: Path) -> None:
    """Copy the examples into DIRECTORY (default: ./examples).

    Prints the path of each example. If a file already exists with different content, the command copies nothing.
    """
    sources = [
        path
        for path in sorted(INSTALLED_EXAMPLES_DIR.rglob("*"))
        if is_regular_file(path) and "__pycache__" not in path.parts
    ]
    copies = {directory / source.relative_to(INSTALLED_EXAMPLES_DIR): source for source in sources}
    try:
        if changed := [str(target) for target, source in copies.items() if _has_different_content(target, source)]:
            fail(
                f"nothing was copied, because these files differ from the examples: {', '.join(changed)}; "
                "remove them, or name another directory"
            )
        for target, source in copies.items():
            if not path_exists(target):
                _copy_new_file(source, target)
            echo(target)
    except BrokenPipeError:
        raise
    except OSError as error:
        fail(f"cannot copy the examples to {directory}: {error.strerror}; name another directory")


def _has_different_content(target: Path, source: Path) -> bool:
    if not path_exists(target):
        return is_symlink(target)
    return not is_regular_file(target) or target.read_bytes() != source.read_bytes()


def _copy_new_file(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    with target.open("xb") as file:
        file.write(source.read_bytes())
    if source.stat().st_mode & 0o100:
        mode = target.stat().st_mode
        target.chmod(mode | (mode & 0o444) >> 2)  # executable for those who can read it
