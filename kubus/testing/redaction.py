"""A released name of `kubus.harness.redaction`."""

from kubus.harness.redaction import *  # noqa: F403
