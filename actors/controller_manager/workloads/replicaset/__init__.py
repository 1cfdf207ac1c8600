"""The ReplicaSet and ReplicationController controllers, which maintain a number of identical Pods.

`reconcile` computes the actions and the status, and `controller` has the watches.
"""
