"""The program of a state actor that serves etcd's API: `python -m tests.actors.state.etcd.etcd_process SETUP_JSON`.
With the further argument `patient`, the member tolerates a leader that stalls on a busy machine.

A program and no fork of the test: gRPC, which the test may use too, does not outlive a fork.
"""

import sys

import msgspec

from kubus.runtime.actor import Setup, run
from tests.actors.state.state_process import be_patient

if __name__ == "__main__":
    setup = msgspec.json.decode(sys.argv[1], type=Setup, dec_hook=lambda kind, value: kind(value))
    if "patient" in sys.argv[2:]:
        be_patient()
    sys.exit(run("kubus.actors.state.actor:StateActor", setup))
