"""Fault exploration: runs an operator through a scenario once for each fault, and compares the resulting states.

exploration  runs the fault-free runs and all faults on several clusters, and confirms findings
scenario     the user's setup, steps and checks
operators    starts and kills the operator under test
testbed      a cluster that is prepared for many runs
guardian     removes clusters and processes after a SIGKILL of the exploration
run          one run of the scenario, with or without a fault
observer     follows the API server's recording, and measures for how long the cluster has been quiet
faults       the names of faults, and the choice of faults from fault-free runs
states       normalizes and compares the objects of a cluster
report       the result and its text
conduct      the conduct report
least_rbac   the roles that a recording needs
"""
