"""The write-ahead log and a member's data directory.

log, frames, recovery                   log segments, their checksummed format, and replay at startup
data_dir                                all files of a member
batch_writer, disk_thread               writing batches, in a thread or on the event loop
disk, simulated_disk, disk_full_fault   file access, and fault injection
damage, damage_marker                   errors for unusable files, and a marker that survives a repair
"""
