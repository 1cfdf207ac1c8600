"""A run of an earlier release's tests passes only if it shows something about today's code."""

from pathlib import Path

import pytest

from kubus import KubusError
from kubus.chaos.history.temporary_loss import Interruption
from tests.compatibility.previous_release import Results, find_problems, read_results
from tests.compatibility.previous_release_plugin import InternalNameError, changed_internal, import_with_stand_ins

PACKAGE = Path("/wheel/kubus")
PASSED = {"test": "a.py::good", "outcome": "passed"}
FAILED = {"test": "a.py::bad", "outcome": "failed"}
IN_PROCESS, COMMAND = {"origin": "/wheel/kubus/__init__.py"}, {"command_origin": "/wheel/kubus"}
GOOD_RUN = [PASSED, IN_PROCESS, COMMAND]


class UsersError(KubusError):
    pass


class FakeOfInternal(Interruption):
    pass


@pytest.mark.parametrize(
    ("entries", "excepted", "problems"),
    [
        (GOOD_RUN, [], []),
        ([*GOOD_RUN, FAILED], [], ["a.py::bad has failed"]),
        ([*GOOD_RUN, FAILED, FAILED | {"outcome": "passed"}], [], ["a.py::bad has failed"]),
        ([*GOOD_RUN, FAILED], ["a.py::bad"], []),
        ([*GOOD_RUN, FAILED, {"test": "a.py::bad", "internal": "kubus.a.b no longer exists"}], [], []),
        (GOOD_RUN, ["a.py::good"], ["a.py::good is excepted, but has not failed"]),
        (GOOD_RUN, ["a.py::gone"], ["a.py::gone is excepted, but has not failed"]),
        ([*GOOD_RUN, FAILED | {"outcome": "skipped"}], [], ["a.py::bad was skipped"]),
        ([IN_PROCESS, COMMAND], [], ["a.py has no result", "no test has passed"]),
        (
            [*GOOD_RUN, {"origin": "/old/kubus/a.py"}],
            [],
            ["pytest has imported /old/kubus/a.py instead of /wheel/kubus"],
        ),
        ([PASSED, IN_PROCESS], [], ["the command has imported nothing instead of /wheel/kubus"]),
    ],
)
def test_the_problems_of_a_run(entries, excepted, problems):
    assert find_problems(read_results(entries), ["a.py"], excepted, PACKAGE) == problems


@pytest.mark.parametrize("module", ["kubus.api.meta", "kubus.api.gone", "kubus.gone.too"])
def test_a_lost_internal_name_fails_only_where_it_is_used(module):
    imported = import_with_stand_ins(module, {"__name__": "tests.old"}, fromlist=["gone"])
    with pytest.raises(InternalNameError, match=f"{module}.gone no longer exists"):
        imported.gone()


@pytest.mark.parametrize(("importer", "module"), [("kubus.client", "kubus.gone"), ("tests.old", "gone")])
def test_only_a_test_that_imports_from_kubus_gets_a_stand_in(importer, module):
    with pytest.raises(ModuleNotFoundError):
        import_with_stand_ins(module, {"__name__": importer}, fromlist=["name"])


@pytest.mark.parametrize(
    ("error", "raised_in", "is_internal"),
    [
        (AttributeError("module 'kubus.api.meta' has no attribute 'gone'"), "/old/test_a.py", True),
        (AttributeError("module 'kubus.api.meta' has no attribute 'gone'"), "/wheel/kubus/a.py", False),
        (AttributeError("module 'kubus' has no attribute 'connect'"), "/old/test_a.py", False),
        (AttributeError("'NoneType' object has no attribute 'name'"), "/old/test_a.py", False),
        (AttributeError("gone", name="_private", obj=Results()), "/wheel/kubus/a.py", True),
        (AttributeError("gone", name="_private", obj=UsersError()), "/wheel/kubus/a.py", False),
        (AttributeError("gone", name="_private", obj=FakeOfInternal("a", 0, 1)), "/wheel/kubus/a.py", True),
        (AttributeError("gone", name="public", obj=Results()), "/wheel/kubus/a.py", False),
        (AttributeError("gone", name="_private", obj=Path()), "/wheel/kubus/a.py", False),
        (TypeError("plan() got an unexpected keyword argument 'a'"), "/old/test_a.py", True),
        (TypeError("plan() got an unexpected keyword argument 'a'"), "/wheel/kubus/a.py", False),
        (TypeError("test_a.<locals>.stub() takes 2 positional arguments"), "/wheel/kubus/a.py", True),
        (AssertionError("No module named 'kubus.gone'"), "/old/test_a.py", False),
    ],
)
def test_only_a_changed_name_or_signature_excuses_a_test(error, raised_in, is_internal):
    assert bool(changed_internal(error, Path(raised_in), PACKAGE)) == is_internal
