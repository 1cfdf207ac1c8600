"""The faults of a simulation: their seeded plan, and their injection."""
