"""The simulated operating system: time, processes, network and disks. It has no knowledge of Kubernetes."""
