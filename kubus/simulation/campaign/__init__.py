"""Seeded runs of a workload under faults, for `kubus chaos --simulate`."""
