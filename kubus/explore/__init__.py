"""Fault exploration: runs an operator through a scenario once for each fault, and compares the resulting states.

exploration  runs the fault-free runs and all faults on several clusters
confirmation tries one fault, and decides whether its differences are a finding
findings     turns the result of a run into the outcome of its fault
options      the options that the command line and pytest share
workers      the threads, each with its own cluster
schedule     the order of faults and changed fields, and their expected end
journal      saves an unfinished exploration, and recognizes the same inputs
baseline     the fault-free runs, and the proof that they can be the reference
variation    judges the objects whose number differs between fault-free runs
completion   decides whether an operator has finished a step
connections  finds the servers that an operator has tried to reach in vain
advice       the entries of a scenario that supply what an operator waits for
health       finds the signs that an operator does not work without faults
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
change_runs  the runs in which another client or an update changes an object
reference    the result of a run, and the expectations from fault-free runs
timers       recognizes an operator that finishes its work in a periodic reconcile
observer     follows the API server's recording, and measures for how long the cluster has been quiet
faults       the names of faults, and the choice of faults from fault-free runs
equivalence  finds the faults that would only repeat another one
states       normalizes and compares the objects of a cluster
excuses      the differences that do not count, by step and field
causes       guesses which findings are the same bug
report       the result, its verdict and its text
report_files the result as JUnit XML and as HTML
conduct      the conduct report
least_rbac   the roles that a recording needs
"""
