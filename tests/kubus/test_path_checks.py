"""A file whose status cannot be read does not count as missing."""

import pytest

from kubus.path_checks import is_directory, is_regular_file, is_symlink, path_exists


def test_files_directories_and_missing_paths(tmp_path):
    (tmp_path / "file").touch()
    (tmp_path / "loop").symlink_to("loop")
    (tmp_path / "dangling").symlink_to("missing")
    names = (".", "file", "file/below", "loop", "dangling", "missing")
    assert [name for name in names if path_exists(tmp_path / name)] == [".", "file"]
    assert [name for name in names if is_directory(tmp_path / name)] == ["."]
    assert [name for name in names if is_regular_file(tmp_path / name)] == ["file"]
    assert [name for name in names if is_symlink(tmp_path / name)] == ["loop", "dangling"]


@pytest.mark.parametrize("check", [path_exists, is_directory, is_regular_file, is_symlink])
def test_another_error_is_raised(tmp_path, check):
    with pytest.raises(OSError, match="name too long"):  # root can provoke this error too
        check(tmp_path / ("x" * 256))
