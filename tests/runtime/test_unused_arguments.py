import warnings

import pytest

from kubus.runtime.unused_arguments import warn_unused


@pytest.mark.parametrize(("action", "count"), [("always", 1), ("error", 1), ("ignore", 0)])
def test_the_warning_is_shown_and_never_raised(action, count):
    with warnings.catch_warnings(record=True, action=action) as shown:
        warn_unused("gap has no effect")
    assert [str(each.message) for each in shown] == ["gap has no effect"] * count
