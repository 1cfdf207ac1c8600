"""Management of a control plane with several nodes.

founders, members               which state actors bootstrap the datastore, and how others join it
roster, roster_*                the record of the control-plane nodes, and how each machine learns of its changes
growth                          the config after a control-plane node is added or removed
tolerance                       how many control-plane nodes may fail
datastore_health                whether the datastore has quorum, for `kubus status`
reset                           continues with one member after the loss of quorum
reset_record, state_copies      the progress of a reset, and copies of the data that it replaces
rolling_restart, lease_release  restarts without downtime, and fast failover of leader Leases
"""
