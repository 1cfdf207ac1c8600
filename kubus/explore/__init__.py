"""Fault exploration: runs an operator through a scenario once for each fault, and compares the resulting states.

exploration  runs the fault-free runs and all faults on several clusters, and confirms findings
inputs       combines a scenario, manifests and samples
scenario     the user's setup, steps and checks
samples      generates scenarios from sample objects
changes      chooses the fields of a sample to change, and their values
updates      compares the state after an update with that after a direct creation
dependents   chooses the objects that another client deletes or edits
stand_in/    runs a command in place of the operator's Deployment
pod_proxy    responds to the operator's HTTP requests to simulated Pods
operators    starts and kills the operator under test
processes    finds the processes of an operator, and whether they are working
testbed      a cluster that is prepared for many runs
run          one run of the scenario, with or without a fault
observer     follows the API server's recording, and measures for how long the cluster has been quiet
faults       the names of faults, and the choice of faults from fault-free runs
states       normalizes and compares the objects of a cluster
report       the result and its text
conduct      the conduct report
least_rbac   the roles that a recording needs
"""
