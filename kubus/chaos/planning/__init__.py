"""Turns a seed or a manifest into a schedule of faults, without contacting a cluster.

plan           generates a fault schedule from a seed, and minimizes a failing schedule
endings        the restarts at the end of a default test, and the further faults of a thorough one
fault_names    the aliases of faults
chaos_mesh     translates the manifests of Chaos Mesh into faults of Pods
workflows      lays out Chaos Mesh's Workflows and Schedules in time
"""
