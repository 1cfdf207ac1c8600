"""Volume setup and mounts for Pods.

`volumes` is the entry point. `content` computes projected files, and `atomic` writes them.
`claims` locates persistent volumes, `store` holds those of the built-in StorageClasses, and `ownership` applies
fsGroup. `cluster_keys` hides the cluster's credentials from hostPath mounts. `private_root` and `node_filesystem`
give a node its own host paths, and `shared_host_paths` warns if nodes that lack them write to the same one.
`virtual_disks` mounts the volumes that have their own file system, and `disk_recovery` notices when one fails.
`nfs` mounts NFS shares, and `kubus.node.block_devices` mounts the devices of local PersistentVolumes.
`static_data` keeps a Pod from starting on a hostPath or local PersistentVolume whose data is gone.
`container_files` shares host paths with the container of a node of the Docker provider.
"""
