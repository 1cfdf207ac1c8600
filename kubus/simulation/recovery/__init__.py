"""Recovery mode, in which the datastore loses writes while workers and clients keep running.

disasters   restores, resets, older copies and new clusters, applied to the members' disks
workload    the writes that a disaster undoes
agreement   what must hold again after each disaster
run         one seed
"""
