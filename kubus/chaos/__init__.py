"""`kubus chaos`: injects faults into a running cluster and checks that it survives them.

faults         the fault types
plan           generates a fault schedule from a seed, and minimizes a failing schedule
observations   the data that a run records
timeline       the result of a run, and its recorder
report         renders a timeline as an HTML report
verdict        decides whether a run passed, failed or is inconclusive
steady_state   the background workload of writes and rollouts
custom_actors  observes the work of the user's actors
replay         derives the options of a replay from a timeline
probe          runs the user's availability check
injector       injects, verifies and reverts a fault
processes      kills and pauses local actors
pods           kills the user's Pods
links          partitions and throttles the links of nodes with `own_network`
site           the local cluster's endpoints and networks
run            coordinates a run
"""
