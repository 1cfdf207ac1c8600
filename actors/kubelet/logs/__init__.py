"""Container logs: reading, rotation and termination messages."""
