"""Exec and attach for containers that containerd runs."""
