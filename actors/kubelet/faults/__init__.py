"""Faults that the kubelet injects into its Pods for chaos tests. The package is loaded when it is first needed.

A fault exists only in a Pod's network namespace, its cgroups or its virtual disks, so it works with every runtime.

messages       the effects, and the requests that hold and release them
leases         the bus methods, which hold each fault until its caller stops renewing it
target         the Pod that a fault affects
guard          reverts a change in the kernel even if the kubelet is killed
containers     kills, stops, pauses and stresses containers
ambush         kills containers when they change their files
stress_worker  the program that uses a container's CPU time and memory
packets        drops, delays and throttles packets
power_loss     halts a Pod, and discards what it has not synced
torn_write     leaves its last write incomplete
disks          stalls, throttles and fills virtual disks
stall_worker   the program that keeps a virtual disk stalled
queues         the queues of delayed and throttled packets
queue_worker   the program that stands in for a queue of the kernel
dns_relay      fails DNS queries
"""
