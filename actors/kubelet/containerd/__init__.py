"""The containerd runtime driver, which runs Pods as real containers through the CRI.

driver       `ContainerdDriver`, the kubelet's runtime interface
child        how the supervisor runs a node's containerd; `external_daemon` inspects an externally managed one
config       containerd's configuration
cri/         conversion of CRI requests and responses
images/      a node's initial images, pulls and image volumes
oci/         runc and crun
streaming/   exec and attach
recovery/    recovery from crashes of containerd or the kubelet
"""
