"""The storage layer, which reads and writes objects in the datastore.

store                 writes, each as one compare-and-swap transaction
extra_writes          IP and port allocations and quota charges that accompany a write
client, txn_batcher   the bus client for the state actors, and batching of its transactions
backend               selects the state actors or an external etcd cluster, and checks its readiness
etcd/                 the client for an external etcd cluster
stored                the stored JSON format
encryption/           encryption at rest
cache/                the watch cache, which serves gets, lists and watches
consistent_read       linearizable reads from the watch cache
allocation/           cluster IPs and node ports of Services
object_leases         expiry of objects with a TTL, such as Events
"""
