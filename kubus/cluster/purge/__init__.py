"""`kubus down --purge`.

leftovers    surveys the machine
purge        selects the cluster's resources, and plans their removal
removal      executes a plan
data_files   checks and deletes the data directory
"""
