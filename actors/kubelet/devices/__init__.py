"""Devices for Pods, from Dynamic Resource Allocation (DRA, KEP-4381) drivers and from device plugins.

node_devices        the entry point: prepares and releases all devices of a Pod
pod_claims          prepares ResourceClaims through DRA drivers, with checkpoints on disk
dra_drivers         registers and calls DRA drivers, and deletes the ResourceSlices of departed ones
dra_health          the health that DRA drivers report for their devices
plugin_devices      allocates the devices that `device_plugins` advertise
container_devices   the variables, mounts and device nodes to add to a container
pod_resources       the PodResources API for monitoring agents
cdi                 resolves CDI device names for container runtimes that cannot
"""
