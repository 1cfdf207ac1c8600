"""The built-in Ingress controller. It is imported when the first Ingress appears.

controller     publishes the routing table and the Service, and updates the status of Ingresses
routing        merges Ingresses into a routing table
annotations    translates annotations into route options
certificates   checks TLS Secrets, and issues the default certificate for *.localhost names
"""
