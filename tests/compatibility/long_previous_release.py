"""The previous release's own tests of its client, manual, commands and configs pass against today's wheel.

The records of test_interface.py hold names and defaults. These tests hold behaviour, and no change can edit them.
"""

import re

import pytest

from tests import releases
from tests.compatibility import previous_release
from tests.support import installed
from tests.support.real_tier import need_real
from tests.support.report import excuse

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(840)]

MAX_INTERNAL_SHARE = 0.1  # if more tests need a changed internal, too little of the subject is checked

# The tests that expect a wrong result, with the reason. Empty this table and the next at each release.
WRONG_RESULTS: dict[str, str] = {}
# These fail because something was added to what they enumerate. test_interface.py finds what was removed.
ENUMERATIONS = [
    "tests/e2e/test_admin_commands.py::test_every_command_takes_the_lock_or_has_a_reason_not_to",
    "tests/e2e/test_admin_commands.py::test_every_path_is_an_input_or_a_protected_output",
    "tests/kubus/cluster/test_empty_values.py::test_only_the_listed_parameters_accept_an_empty_value",
    "tests/kubus/cluster/test_plan.py::test_a_packaged_config_goes_by_its_name_unless_there_is_a_file",
    "tests/python/test_documented_names.py::test_reference_lists_exactly_the_public_exceptions",
    "tests/python/test_malformed_arguments.py::test_every_public_method_is_classified",
]


@pytest.fixture(scope="module")
def tree():
    need_real()
    previous_release.unpack(releases.COMMITS[releases.LATEST], directory := installed.temporary_directory())
    return directory


@pytest.mark.parametrize("subject", previous_release.SUBJECTS)
def test_the_tests_of_the_previous_release_pass(tree, subject):
    subjects = previous_release.select_files(tree)
    files, others = subjects.pop(subject), {file for files in subjects.values() for file in files}
    assert files, "the rule selects no file"
    results = previous_release.run_tests(tree, files, splits_files=len(files) == 1)
    excepted = [test for test in (*WRONG_RESULTS, *ENUMERATIONS) if test.partition("::")[0] not in others]
    problems = previous_release.find_problems(results, files, excepted, previous_release.wheel_package())
    assert not problems, "\n".join(problems)
    print(*(f"not run, because {error}: {test}" for test, error in results.internal.items()), sep="\n")
    lost = [name for test in results.internal for name in _tests_in(tree, test)]
    excuse("earlier tests that need a changed internal", lost, limit=int(MAX_INTERNAL_SHARE * len(results.outcomes)))


def _tests_in(tree, node):
    """A file that could not be collected counts with all its tests."""
    return (
        [node]
        if "::" in node
        else [f"{node}::{name}" for name in re.findall(r"def (test_\w+)", (tree / node).read_text())]
    )
