"""Controllers for the objects of the built-in add-ons. Both start on demand.

dns_service   points the Service kube-dns to an installed DNS server, and back
status        reports the readiness of actors in the workloads that stand for them
"""
