"""What the clients of a simulated cluster do while faults are injected.

step        one step of a workload, as plain data
plan        draws the steps from a seed
manifests   the objects that the steps write
run         executes the steps
retries     repeats requests that fail because of a fault
counter     checks durability, linearizability and watches with a compare-and-swap counter
keys        checks the durability and latency of the datastore without an API server
"""

from kubus.simulation.workload.plan import plan_workload
from kubus.simulation.workload.run import run_workload
from kubus.simulation.workload.step import Step

__all__ = ["Step", "plan_workload", "run_workload"]
