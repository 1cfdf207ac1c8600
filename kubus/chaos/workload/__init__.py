"""Runs the user's writes and reads against each member of an application, and records their history.

definition  `Workload` and `Member`, which are the public API
datastore   the workload for Kubus' own datastore
forked      runs a job in a child process, which can be killed if it hangs
client      the code of those processes: a connection, its operations and their journal
members     follows the Pods of the application, and finds its leader
runner      the phases of a workload: first write, concurrent clients and final reads
"""
