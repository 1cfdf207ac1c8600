"""CoreDNS' config format. The DNS server applies the ConfigMap kube-system/coredns, and the API server checks it.

syntax       splits a Corefile into directives
directives   translates the directives into rules, and reports those that have no effect
rules        applies the rules to names
warnings     formats the API warnings for a write

Both components import this package only when the ConfigMap exists.
"""
