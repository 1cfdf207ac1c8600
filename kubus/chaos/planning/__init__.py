"""Turns a seed or a manifest into a schedule of faults, without contacting a cluster.

plan           generates a fault schedule from a seed, and minimizes a failing schedule
stores         the steps that a default test of a store adds around its seeded faults
fault_names    the aliases of faults
chaos_mesh     translates the manifests of Chaos Mesh into faults of Pods
workflows      lays out Chaos Mesh's Workflows and Schedules in time
"""
