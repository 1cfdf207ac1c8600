"""A new command or kind of storage needs a row in `tests/containers/e2e/data_safety.py`."""

import re

from kubus.api.machine.state_inventory import DATA_DIRECTORY
from tests.containers.e2e.data_safety import OTHER_COMMANDS, RECORDS_OF_THE_CLUSTER, SCENARIOS, STORAGE, steps_of
from tests.tools.command_coverage import commands


def test_each_command_is_in_a_scenario_or_touches_no_data():
    script = "\n".join(step.line for scenario in SCENARIOS.values() for step in steps_of(scenario))
    not_run = [command for command in commands() if not re.search(rf"\bkubus {command}(?![\w-])", script)]
    assert sorted(not_run) == sorted(command for group in OTHER_COMMANDS.values() for command in group)


def test_all_state_that_cannot_be_recreated_has_a_canary():
    declared = {entry.pattern for entry in DATA_DIRECTORY if not entry.is_recreatable and not entry.is_parent}
    assert declared - RECORDS_OF_THE_CLUSTER == {each for storage in STORAGE.values() for each in storage.inventory}
