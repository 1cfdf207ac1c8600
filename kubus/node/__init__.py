"""What the kubelet and the commands share about a real node, whichever container runtime it uses.

errors, records  the exceptions and records of a container runtime
paths            a node's directories and cgroups
standard_paths   the paths that node agents expect on every node
machine          detection of CNI plugins, busybox and capabilities
verified_runtimes  remembers the runtimes on which a test sandbox has started
mounting         tmpfs, overlay and bind mounts
disk_images      the sparse files that hold virtual disks
block_devices    the file systems on the devices of local PersistentVolumes
system_logs      the Pod logs in /var/log
grpc_channel     gRPC channels to containerd and to kubelet plugins
images/          image names, archives and pull credentials
"""
