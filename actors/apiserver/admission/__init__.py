"""Admission control, which mutates and validates write requests.

`table` lists the built-in `plugins` and `pod_security`, `dynamic` selects the matching `policies` and `webhooks`, and
`chain` runs them all.
"""
