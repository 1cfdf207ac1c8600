"""`kubus down --purge`, and the part of it that `--stop-pods` shares.

leftovers    surveys the machine
containers   counts and terminates the containers of a stopped cluster
purge        selects the cluster's resources, and plans their removal
removal      executes a plan
data_files   checks and deletes the data directory
"""
