"""Tests for the state machine that registers and deregisters plugin sockets."""

from pathlib import Path

from kubus.actors.kubelet.plugins.plugin import CSI, Plugin
from kubus.actors.kubelet.plugins.watcher import DeregisterAction, PluginRegistrationTracker, RegisterAction

A, B = Path("/r/a-reg.sock"), Path("/r/b-reg.sock")
DISK = Plugin(CSI, "disk.example.com", Path("/p/csi.sock"))


def test_each_socket_is_registered_once():
    registrations = PluginRegistrationTracker()
    assert registrations.reconcile({A: (1, 1), B: (2, 2)}, 0) == [RegisterAction(A), RegisterAction(B)]
    assert registrations.reconcile({A: (1, 1), B: (2, 2)}, 100) == [], "both registrations are in progress"
    registrations.mark_registered(A, DISK)
    registrations.mark_registered(B, DISK)
    assert registrations.reconcile({A: (1, 1), B: (2, 2)}, 200) == []


def test_failed_registration_is_retried_with_backoff():
    registrations, tries, now_s = PluginRegistrationTracker(), [], 0.0
    while now_s < 600:
        if registrations.reconcile({A: (1, 1)}, now_s):
            tries.append(now_s)
            registrations.mark_failed(A, now_s)
        now_s += 0.5
    assert tries[:5] == [0, 0.5, 1.5, 3.5, 7.5]
    assert tries[-1] - tries[-2] == 122


def test_recreated_socket_is_registered_without_backoff():
    registrations = PluginRegistrationTracker()
    for _ in range(5):
        registrations.reconcile({A: (1, 1)}, 1000)
        registrations.mark_failed(A, 0)
    registrations.reconcile({A: (1, 1)}, 1000)
    registrations.mark_failed(A, 1000)
    assert registrations.reconcile({A: (1, 1)}, 1001) == []
    assert registrations.reconcile({A: (1, 2)}, 1001) == [RegisterAction(A)]


def test_plugin_is_deregistered_with_its_socket_and_can_return():
    registrations = PluginRegistrationTracker()
    registrations.reconcile({A: (1, 1)}, 0)
    registrations.mark_registered(A, DISK)
    assert registrations.reconcile({A: (1, 2)}, 1) == [DeregisterAction(A, DISK)], "it was away between two looks"
    assert registrations.reconcile({A: (1, 2)}, 2) == [], "it is being let go"
    registrations.mark_deregistered(A)
    assert registrations.reconcile({A: (1, 2)}, 3) == [RegisterAction(A)]
    registrations.mark_registered(A, DISK)
    assert registrations.reconcile({}, 4) == [DeregisterAction(A, DISK)]
    registrations.mark_deregistered(A)
    assert registrations.reconcile({}, 5) == []


def test_socket_removed_during_registration_is_deregistered_afterwards():
    registrations = PluginRegistrationTracker()
    registrations.reconcile({A: (1, 1), B: (2, 2)}, 0)
    assert registrations.reconcile({}, 1) == []
    registrations.mark_registered(A, DISK)
    registrations.mark_failed(B, 1)
    assert registrations.reconcile({}, 2) == [DeregisterAction(A, DISK)]
