"""The pytest plugin, which provides a cluster for tests.

plugin   the `kubus_cluster` fixture and its options
cluster  the object that the fixture returns

The other modules are released names of modules in `kubus.harness`.
"""
