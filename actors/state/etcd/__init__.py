"""etcd's v3 gRPC API, served by a state actor.

serving                          startup, and the KV and Lease services
grpc_server, health              the gRPC server with TLS and an Auth stub, and the gRPC health service
watching, members, maintenance   the Watch, Cluster and Maintenance services
forwarding                       forwards requests to the leader
translate, header, fault         conversion of messages, headers and errors
"""
