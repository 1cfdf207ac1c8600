"""The figures of `kubus status --watch`."""

from kubus.cluster.client.actor_load import Load, Sample, load_between
from kubus.runtime.messages import QueueProgress
from kubus.runtime.supervisor.messages import ChildStatus


def sample(at_s, cpu_s=None, requests=None, queues=(), pid=7):
    status = ChildStatus("shop@w1", "shop", "w1", pid, "serving", None, at_s, 0, 0, cpu_s=cpu_s)
    return Sample(status, requests, at_s, list(queues))


def test_rates_cover_the_time_between_two_samples():
    queues = [QueueProgress("orders", 3, 1, 0.5), QueueProgress("stock", 0, 1, 9.0), QueueProgress("carts", 2, 0, 1.0)]
    assert load_between(sample(10, 4.0, 100), sample(12, 4.5, 130, queues)) == Load(25.0, 15.0, 5, 9.0, "stock")


def test_what_was_not_measured_is_not_zero():
    assert load_between(None, sample(12, 4.5, 130)) == Load()
    assert load_between(sample(10, 4.0, 100, pid=6), sample(12, 4.5, 130)) == Load()
    assert load_between(sample(10), sample(12, 4.5, 130)) == Load()
    assert load_between(sample(10, 4.0, 100), sample(12, 4.0, 100, [QueueProgress("orders")])) == Load(0.0, 0.0, 0)
