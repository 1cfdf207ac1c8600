"""Snapshots of a cluster and of a machine's volumes and images. See docs/guides/backup.md.

snapshot_writer      writes a snapshot file
saved_files          selects the files that a snapshot stores, and those that it names as left out
snapshot_restore     restores a snapshot file to a new data directory or a stopped cluster
restore_transaction  records what a restore creates and sets aside, and undoes it after a failure
unclaimed_volumes    finds and protects the volumes whose claims a snapshot lacks
untracked_volumes    makes Pods wait for the static volumes that an earlier release's snapshot lacks
verification         checks that a snapshot is complete and readable
schedule             files, retention and hook of scheduled snapshots
schedule_status      the result of the last scheduled snapshot
scheduler            starts scheduled snapshots in the supervisor
file_trees           converts volumes to archive parts and back
node_files           finds what Pods wrote to the own file trees of nodes
freezer              pauses the Pods that can write to a volume
image_stores         lists, exports and imports container images
image_archives       checks exported images against their digests
inventory            names and sizes of volumes, for messages
"""
