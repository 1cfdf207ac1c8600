"""The built-in Ingress controller. It is imported when the first Ingress appears.

controller     publishes the routing table and the Service, and updates the status of Ingresses
routing        merges Ingresses into a routing table
protection     decides which requests need which access rules, whichever route serves them
annotations    translates annotations into route options
unapplied      decides whether an annotation that is not applied is harmless
certificates   checks TLS Secrets, and issues the default certificate for *.localhost names
"""
