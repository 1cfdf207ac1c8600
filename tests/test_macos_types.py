"""The source also passes mypy for macOS, where the system calls of Linux do not exist."""

import pytest

from tests.type_check import check_types

pytestmark = [pytest.mark.processes, pytest.mark.timeout(900)]


def test_the_source_uses_no_linux_interface_without_a_check():
    check_types("--platform", "darwin", "--cache-dir", ".mypy_cache/darwin")
