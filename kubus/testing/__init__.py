"""The pytest plugin, which provides a cluster for tests.

plugin   the `kubus_cluster` fixture and its options
cluster  the object that the fixture returns
"""
