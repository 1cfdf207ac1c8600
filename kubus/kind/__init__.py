"""kind's command line and config format on Kubus (`kubus kind`). A kind config becomes a Kubus config.

schema        the config format v1alpha4
draft         the Kubus config under construction, with the warnings and rejections
translation   nodes, networking and the version
gates         feature gates and APIs
kubeadm       applies kubeadm patches, and translates the result
settings      the Kubus key for each kubeadm setting and component flag
unapplied     the settings and flags without such a key: accepted, reported in a warning, or rejected
containerd    registry settings from containerd patches
clusters      finds the clusters, reserves their names, and exports their logs
suite         lets the commands address the temporary cluster of `kubus run`
script        the script that is installed as `kind`
real_kind     looks for the clusters of the real kind
local_images  saves images from Docker, Podman or nerdctl
"""

SUITE_VARIABLE = "KUBUS_SUITE_DATA_DIR"  # the temporary cluster; unlike KUBUS_DATA_DIR, no user sets this


class KindError(Exception):
    """A command of `kubus kind` failed. The message is for the user."""
