"""Runs the step-by-step generators of the API server without an event loop."""

from kubus.runtime.time_slice import ResultT, Steps


def run_generator_to_end(steps: Steps[ResultT]) -> ResultT:
    """Run a generator to completion and return its return value."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            return end.value
