"""Runs the step-by-step generators of the API server without an event loop."""

from kubus.runtime.time_slice import Steps


def run_generator_to_end[ResultT](steps: Steps[ResultT]) -> ResultT:
    """Run a generator to completion and return its return value."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            return end.value
