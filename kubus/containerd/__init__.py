"""The containerd client of the kubelet, the image builder, backups and purges."""
