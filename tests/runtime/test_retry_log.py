"""Tests that a lasting failure is logged as a warning, and a brief one is not."""

from unittest.mock import Mock

from kubus.runtime.clock import ManualClock
from kubus.runtime.retry_log import RetryLog


def test_only_a_lasting_failure_is_a_warning():
    log, clock = Mock(), ManualClock()
    retries = RetryLog(log, "sync failed", clock.monotonic)
    for failures in (3, 3, 40):
        for _ in range(failures):
            retries.record_failure(OSError("no route"))
            clock.advance(10)
        retries.record_success()
    assert [call.kwargs["failing_s"] for call in log.warning.call_args_list] == [30, 330]
