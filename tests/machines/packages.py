"""Prints the Debian packages that `kubus up --install-missing` installs on a fresh system."""

from kubus.cluster.machine.install import PREREQUISITES, packages_of

print(*packages_of(PREREQUISITES), "kubernetes-client")
