"""A released name of `kubus.harness.launched_cluster`."""

from kubus.harness.launched_cluster import *  # noqa: F403
