"""A released name of `kubus.harness.resource_names`."""

from kubus.harness.resource_names import *  # noqa: F403
