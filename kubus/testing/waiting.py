"""A released name of `kubus.harness.waiting`."""

from kubus.harness.waiting import *  # noqa: F403
