"""The type check of `tox`. As a test, it shares the cores with the other tests instead of running alone before them."""

import pytest

from tests.support.type_check import check_types

pytestmark = pytest.mark.smoke


@pytest.mark.timeout(900)
def test_the_source_passes_mypy():
    check_types("-p", "kubus", "-m", "tests.repository.typed_objects")
