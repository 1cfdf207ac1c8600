"""Snapshots and backups of the datastore.

image       the serialized state, as a sequence of chunks (an "image"; unrelated to container images)
snapshot    an image in a member's directory; `snapshots` takes and transfers them
archive     an image in a backup file
offline     an image of a stopped member
restoring   creates a member's directory from a backup file or from a stopped member
"""
