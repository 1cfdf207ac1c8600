"""Intermediate state: the operator takes the first of two Secrets as proof that both exist.

If it stops between the two writes, it never creates the second Secret. Modeled on Sieve's K8SPSMDB-578.
"""

from manifests import child
from small_client import SECRETS, create_if_missing, get, run


def buggy(database):
    if get(SECRETS, "tls-public") is None:
        fixed(database)


def fixed(database):
    for name in ("tls-public", "tls-internal"):
        create_if_missing(SECRETS, child(database, "Secret", name, stringData={"subject": name}))


run(buggy, fixed)
