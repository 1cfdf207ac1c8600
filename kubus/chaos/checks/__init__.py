"""Judges what a test has recorded. The checks are pure, so a stored timeline can be judged again.

observations   the data that a run records
verdict        decides whether a run passed, failed or is inconclusive
workload       what the workload and the probe contribute to the verdict
promises       which promises of a store a test has found kept or broken
starvation     whether a missed deadline is the fault of a busy machine
outages        finds the outages of a probe or of a workload's writes
"""
