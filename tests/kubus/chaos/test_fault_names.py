"""Each name of a fault works with and without `--simulate`."""

from click.testing import CliRunner

from kubus.chaos.planning import plan
from kubus.chaos.planning.fault_names import KINDS_BY_NAME, list_names, real_kinds, simulated_kinds
from kubus.chaos.planning.plan import FAULT_KINDS
from kubus.cli.debugging.chaos import FAULTS, command
from kubus.simulation.faults import plan as simulated_plan


def test_names_and_aliases_reach_the_kinds_of_both_planners():
    for name, kinds in KINDS_BY_NAME.items():
        assert kinds.real in plan.FAULT_KINDS and kinds.simulated in simulated_plan.FAULT_KINDS
        assert set(simulated_kinds([name, *kinds])) == {kinds.simulated}
        assert set(real_kinds({name, *kinds} - {"power-loss"}, has_pods=False)) == {kinds.real}


def test_a_simulation_knows_every_fault_of_the_cluster_except_that_of_containerd():
    known = simulated_plan.FAULT_KINDS | simulated_plan.OPTIONAL_KINDS
    assert set(simulated_kinds(plan.FAULT_GENERATORS)) - known.keys() == {"containerd-down"}


def test_faults_of_pods_and_of_data_keep_their_meaning():
    assert real_kinds(["pause", "stop", "partition"], has_pods=True) == ["pause", "stop", "partition"]
    assert real_kinds(["power-loss", "node-down"], has_pods=False) == ["power-loss", "node-down"]


def test_the_help_names_all_options_and_lists_each_fault_by_its_preferred_name():
    listed = {name for names in FAULTS.values() for name in names.split(", ")}
    assert listed == set(list_names(FAULT_KINDS).split(", "))
    text = CliRunner().invoke(command, ["--help"]).output
    assert all(max(parameter.opts, key=len) in text for parameter in command.params)
    assert "\nFaults of the cluster:\n  kill, pause, " in text
