"""The containerd client of the kubelet, the image builder, backups and purges. Every call uses gRPC.

rpc, call, errors    the connection, the type of a call, and the translation of its errors
proto/               the messages of the CRI and of containerd's own services
leases               protect unfinished work from containerd's garbage collector
content, snapshots   read and write blobs; unpack layers and compute diffs
importer, exporter   copy images from and to archives
image_store          looks up, pulls and removes images through the CRI
image_cache/         keeps pulled layers for all of a user's clusters
registries, toml     write the mirrors and certificates of registries
registry_logins      the credentials for pulls
linked_images        shares the blobs of images between the nodes of a machine
image_sharing        passes imported images on to new nodes
imported_images      the lock and the records of imports
unsynced_images      protects images from a power loss
paths                the files and sockets of a node's containerd
snapshotter          selects a snapshotter that works on the data directory's file system
handlers             selects between runc and crun
installed_runtimes   finds other runtimes, such as gVisor
containers           converts the CRI's container listing
container_processes  finds the processes of containers without cgroups

Only `rpc` loads gRPC, which starts threads. The other modules can be imported before a fork.
"""
