"""CSI volumes, which are staged once per node and published for each Pod.

csi_volumes     the entry point: stages, publishes, expands, unpublishes and unstages volumes
csi_volume      a volume's description, the rules from its CSIDriver object, and its expansion state
requests        builds the CSI gRPC requests
csi_node        publishes driver information in the CSINode and Node objects
drivers         the registry of CSI drivers, and calls to them
attachments     waits for a volume to be attached to this node
records         on-disk records of staged and published volumes, for crash recovery
"""
