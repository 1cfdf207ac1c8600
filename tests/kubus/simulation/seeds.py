"""Seeded runs with the command's defaults. As a program, prints the trace hashes of the given seeds."""

import json
import os
import subprocess
import sys
import tempfile

from msgspec.structs import replace

from kubus.runtime.process.logging import configure_logging
from kubus.simulation.campaign.configs import built_in_config
from kubus.simulation.campaign.records import RunOptions
from kubus.simulation.campaign.seeded_run import run_seed
from kubus.simulation.faults.plan import FAULT_KINDS
from kubus.simulation.liveness.plan import PERMANENT_KINDS
from kubus.simulation.membership.plan import MEMBER_FAULT_KINDS
from kubus.simulation.recovery.disasters import DISASTER_KINDS


def options(nodes=3):
    return RunOptions(built_in_config(nodes, 3), 30.0, list(FAULT_KINDS))


def liveness_options():
    three, five = built_in_config(3, 3), built_in_config(3, 5)
    return RunOptions(three, 30.0, list(PERMANENT_KINDS), is_liveness=True, odd_seed_config=five)


def membership_options(*, is_liveness=False):
    kinds = PERMANENT_KINDS if is_liveness else MEMBER_FAULT_KINDS
    return replace(liveness_options(), fault_kinds=list(kinds), is_liveness=is_liveness, changes_members=True)


def recovery_options(*, is_liveness=False):
    kinds = PERMANENT_KINDS if is_liveness else DISASTER_KINDS
    return replace(options(), fault_kinds=list(kinds), is_liveness=is_liveness, is_recovery=True)


def trace_hashes_of_two_processes(seeds):
    """The processes differ in their hash seed, their temporary directory, and the seeds that they have run before."""
    with tempfile.TemporaryDirectory() as directory:
        processes = [
            subprocess.Popen(
                [sys.executable, "-P", __file__, *map(str, order)], env=os.environ | variables, stdout=subprocess.PIPE
            )
            for order, variables in (
                (seeds, {"PYTHONHASHSEED": "1"}),
                (seeds[::-1], {"PYTHONHASHSEED": "2", "TMPDIR": directory}),
            )
        ]
        with processes[0], processes[1]:
            return [json.load(process.stdout) for process in processes]


if __name__ == "__main__":
    configure_logging("error")
    print(json.dumps({seed: run_seed(options(), int(seed)).trace_hash for seed in sys.argv[1:]}))
