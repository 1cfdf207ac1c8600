"""The soak test, which fails if a cluster's use of a resource grows with the work that it has done.

churn.py         one round of work, which deletes everything that it creates
usage.py         measures the cluster between rounds
growth.py        decides from the measurements what leaks
instrumented/    runs inside the cluster's processes: smaller caches, a heap census, and planted leaks
"""
