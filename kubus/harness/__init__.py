"""Temporary clusters, for scripts, the pytest plugin, fault exploration and `kubus doctor`.

temporary         a `kubus.Cluster` that is started and removed by its program
cluster           a temporary cluster for tests, with a baseline and diagnostics
clean_state       resets the running cluster between tests
baseline_workloads makes a reset wait for the workloads that it has restored
launched_cluster  starts and purges a cluster through the command line
guardian          removes clusters and processes after the death of their program
network           a network namespace for a cluster that runs containers
pull_proxy        lets the nodes in that namespace pull images

For `kubus run` and `pytest --kubus`:

suite              the cluster of an existing test suite
cluster_usage      finds out whether the suite has used its cluster
suite_command      runs the suite's command, and forwards signals
artifacts          saves logs and objects after a failure
"""
