"""Admission control, which mutates and validates write requests.

chain             the order of the admission steps for each kind
attributes        the request under admission
plugins/          the built-in admission plugins
pod_security/     the Pod Security Standards
dynamic           selects and runs the policies and webhooks that match a request
compiled_config   compiles the policy and webhook objects
policies/         ValidatingAdmissionPolicy and MutatingAdmissionPolicy
webhooks/         calls to admission webhooks
"""
