"""A released name of `kubus.harness.clean_state`."""

from kubus.harness.clean_state import *  # noqa: F403
