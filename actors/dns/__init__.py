"""The cluster DNS server, which runs on each node.

actor                             the actor, with its informers and listeners
sockets                           UDP and TCP servers
query_handler                     handling of one query
lookups, messages                 what a Pod has recently looked up, for a diagnosis
config_maps                       follows the ConfigMaps coredns and kube-dns
corefile_routes                   applies the ConfigMap kube-system/coredns to a query
transforms                        reduces API objects to the fields that DNS needs
records, cluster_cache            the DNS records, and the cache of encoded responses
forwarder, upstream               forwarding to upstream servers; `upstream_response` parses their responses
wire, slow_path                   the wire format: a fast path, and dnspython for rare queries
"""
