"""`kubus fork`: starts a copy of a cluster on the same machine. See docs/guides/debugging.md.

A fork saves a snapshot of the original, restores it with other addresses and ports, and starts the result.

forking       the sequence of steps, and the cleanup after a failure
marker        marks a copy as unfinished
fork_config   derives the copy's config from the original's
addresses     chooses the copy's networks and node ports, and translates the original's
objects       rewrites the stored objects that contain addresses, ports or paths of the original
credentials   replaces the CAs, the token signing key and the stored tokens
local_state   copies the state that a snapshot omits, such as the object history
sharing       finds the resources that both clusters would use
"""
