"""Membership mode, in which an administrator changes the members of the datastore while faults strike.

plan            draws the administrator's steps, and the faults that are aimed at them
administrator   sends the requests of `kubus member`, and replaces disks
run             one seed
"""
