"""Image pulls for Pods. `kubus.node.images` has the image names and the credentials."""
