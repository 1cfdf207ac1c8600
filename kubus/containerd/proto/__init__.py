"""Generated protobuf code for the CRI and containerd's own services. `generate` regenerates it."""
