"""A released name of `kubus.harness.pod_access`."""

from kubus.harness.pod_access import *  # noqa: F403
