"""Admission webhooks, the external HTTPS servers that mutate or deny write requests.

`configuration` compiles webhook configurations. `rules` and `conditions` select the requests that a webhook or policy
applies to. `review` encodes and decodes AdmissionReviews, `client` sends them, and `dispatch` calls the matching
webhooks. Behavior follows the Kubernetes documentation, and kube-apiserver where that is silent.
"""
