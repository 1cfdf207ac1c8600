"""The storage layer, which reads and writes objects in the datastore.

`store` performs each write as one compare-and-swap transaction, and `cache` serves gets, lists and watches. `backend`
selects the datastore client: `client` for the built-in datastore, or `etcd` for an external etcd cluster. `routes`
leads `client` around a partial partition, and `contact` notices that the datastore is out of reach. `fence`
makes the writes of a leader depend on its term.
"""
