"""Deterministic simulation: the actors of a whole cluster in one process, driven by one seed."""
