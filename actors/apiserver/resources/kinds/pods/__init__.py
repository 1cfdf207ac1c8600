"""Defaulting and validation for Pods and Pod templates.

`pod` holds the strategy. `pod_defaults` and `pod_spec` apply to both Pods and templates. The other modules each handle
one part of the spec, or the status.
"""
