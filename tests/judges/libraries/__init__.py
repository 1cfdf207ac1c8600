"""Compares Kubus with the Go libraries of each Kubernetes version from 1.35: `python -m tests.judges.libraries --help`.

`servers` starts both sides, and `campaign` sends them the cases. `rules`, `managed_fields` and `pod_security` generate
those that `tests.judges.differential.api` does not, from `material.yaml`.
"""
