"""The delays that Kubernetes documents for restarts and image pulls."""

import pytest

from kubus.actors.kubelet.pods.kuberuntime.backoff import Backoff, restart_backoff


def delays_s(backoff: Backoff, run_times_s: list[float]) -> list[float]:
    """Return the delay after each failure of a container that runs for these times."""
    now_s, delays = 1000.0, []
    for run_s in run_times_s:
        failed_s = now_s + run_s
        now_s = backoff.next_retry_time_s("web", failed_s)
        backoff.record_retry("web", failed_s, now_s)
        delays.append(now_s - failed_s)
    return delays


def test_the_first_retry_is_immediate_and_the_delay_doubles_from_ten_seconds_to_five_minutes():
    assert delays_s(Backoff(), [1] * 8) == [0, 10, 20, 40, 80, 160, 300, 300]


def test_the_delay_resets_after_more_than_ten_minutes_of_running():
    assert delays_s(Backoff(), [1, 1, 600, 600, 601, 1]) == [0, 10, 20, 40, 0, 10]


@pytest.mark.parametrize(("maximum_s", "expected"), [(2, [0, 2, 2, 2]), (30, [0, 10, 20, 30])])
def test_a_configured_maximum_limits_every_delay(maximum_s, expected):
    assert delays_s(restart_backoff(maximum_s), [1] * 4) == expected


def test_only_the_named_keys_are_forgotten():
    backoff, keys = Backoff(), ("a/1", "a/2", "b/a/", "b/2")
    for key in keys:
        backoff.record_retry(key, 0, 0)
    backoff.forget_with_prefix("a/")
    backoff.forget("b/2")
    backoff.forget("unknown")
    assert [backoff.next_retry_time_s(key, 0) for key in keys] == [0, 0, 10, 0]
