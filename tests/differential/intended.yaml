# The reviewed list of intended differences between Kubus (Kubernetes 1.36) and the reference (Kubernetes 1.34).
# After a change, run `python -m tests.reference` to regenerate the last section of the limitations page.
#
#   id        a unique name, by which a test can refer to the entry
#   suite     the comparison that observes the difference: api, scenarios or node
#   reason    version (Kubernetes changed after 1.34) or upstream-bug (Kubus does not share the bug)
#   summary   one sentence for users about what Kubus does
#   evidence  the feature gate or the upstream source file in which the reason was checked
#   patterns  regular expressions, searched in the suite's description of a difference

# API server. A difference is described as "CLASS KIND VERB CHANGE => DETAIL"; see api/comparison.py.

- id: hostname-override
  suite: api
  reason: version
  summary: Pods can set `hostnameOverride`.
  evidence: Feature gate `HostnameOverride`
  patterns: [hostnameOverride]

# Controllers and scheduler.

# Node.
