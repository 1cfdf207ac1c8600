"""A released name of `kubus.harness.failure_report`."""

from kubus.harness.failure_report import *  # noqa: F403
