"""Signals by their names, as a pod's stopSignal has them."""

import pytest

from kubus.actors.kubelet.containerd.driver import signal_number


@pytest.mark.parametrize(
    ("name", "number"), [("SIGTERM", 15), ("SIGUSR1", 10), ("SIGRTMIN", 34), ("SIGRTMIN+3", 37), ("SIGRTMAX-14", 50)]
)
def test_a_signal_name_has_its_number(name: str, number: int) -> None:
    assert signal_number(name) == number


@pytest.mark.parametrize("name", ["", "TERM", "SIGNONE", "15", "SIGRTMIN+x"])
def test_an_unknown_signal_is_refused(name: str) -> None:
    with pytest.raises(ValueError, match="not a valid signal"):
        signal_number(name)
