"""Resource usage and metrics of Pods and their node.

`cgroups` and `machine` read kernel counters, and `sampler` computes rates. `summary` and `exposition` format a
`usage.Sample` as JSON and Prometheus text, and `handlers` serves them.
"""
