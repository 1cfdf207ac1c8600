"""Preemption, which deletes lower-priority Pods (victims) to make space for a Pod that fits on no node.

    nominations      capacity reserved for preempting Pods while their victims terminate
    budgets          PodDisruptionBudgets (PDBs)
    victims          victim selection on one node
    candidates       the search for candidate nodes
    preemption       eligibility and the final choice
    victim_deletion  marking and deleting the victims
    pre_binding      interrupting the victims that are not bound yet

As in kube-scheduler, the node with the fewest PDB violations wins. Ties go to the lowest maximum victim priority, the
smallest sum of priorities, the fewest victims, and finally the most recently started victims.
"""
