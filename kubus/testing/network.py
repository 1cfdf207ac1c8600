"""A released name of `kubus.harness.network`."""

from kubus.harness.network import *  # noqa: F403
