from kubus.actors.controller_manager.control_loop.expectations import Expectations
from tests.actors.controller_manager.objects import pod


def test_key_waits_for_each_created_object():
    expectations = Expectations()
    expectations.expect_creation("default/web", "pods", "default/web-a", 60.0)
    expectations.expect_creation("default/web", "pods", "default/web-b", 60.0)
    assert expectations.remaining_wait_s("default/web", 0.0) == 60.0
    assert expectations.observe("pods", "default/web-a", pod("web-a")) == set()
    assert expectations.observe("pods", "default/web-b", pod("web-b")) == {"default/web"}
    assert expectations.remaining_wait_s("default/web", 0.0) == 0.0


def test_immediately_deleted_object_meets_creation_expectation():
    expectations = Expectations()
    expectations.expect_creation("k", "pods", "default/a", 60.0)
    assert expectations.observe("pods", "default/a", None) == {"k"}


def test_deletion_is_met_by_terminating_or_replaced_object():
    for new in (None, pod("a", uid="old", deleting=True), pod("a", uid="new")):
        expectations = Expectations()
        expectations.expect_deletion("k", "pods", "default/a", "old", 60.0)
        assert expectations.observe("pods", "default/a", pod("a", uid="old")) == set()
        assert expectations.observe("pods", "default/a", new) == {"k"}


def test_update_is_met_by_same_or_newer_revision():
    expectations = Expectations()
    shown, written = pod("a", uid="u", version=9), pod("a", uid="u", version=10)
    expectations.expect_revision("k", "pods", "default/a", written, shown, 60.0)
    assert expectations.observe("pods", "default/a", shown) == set()
    assert expectations.observe("pods", "default/a", pod("a", uid="u", version=11)) == {"k"}


def test_already_cached_write_is_not_awaited():
    expectations = Expectations()
    written = pod("a", uid="u", version=10)
    expectations.expect_revision("k", "pods", "default/a", written, written, 60.0)
    assert expectations.remaining_wait_s("k", 0.0) == 0.0


def test_conflict_waits_for_cache_change():
    expectations = Expectations()
    stale = pod("a", uid="u", version=9)
    expectations.expect_change("k", "pods", "default/a", stale, stale, 5.0)
    assert expectations.observe("pods", "default/a", pod("a", uid="u", version=12)) == {"k"}


def test_expired_expectations_are_removed():
    expectations = Expectations()
    expectations.expect_creation("k", "pods", "default/a", 60.0)
    assert expectations.remaining_wait_s("k", 61.0) == 0.0
    assert len(expectations) == 0
    assert expectations.observe("pods", "default/a", pod("a")) == set()


def test_rejected_write_is_not_awaited():
    expectations = Expectations()
    expectations.expect_creation("k", "pods", "default/a", 60.0)
    expectations.cancel("k", "pods", "default/a")
    assert expectations.remaining_wait_s("k", 0.0) == 0.0
