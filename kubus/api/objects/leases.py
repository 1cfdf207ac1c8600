"""The names of coordinated leader election."""

CANDIDATES = "leasecandidates.coordination.k8s.io/v1beta1"
OLDEST_EMULATION_VERSION = "OldestEmulationVersion"  # the only strategy that needs no third-party controller
