"""Unobserved state, with kopf: the operator removes one member for each change of the replica count.

If it sees two changes as one, a member remains. Modeled on Sieve's casskop issue 342.
"""

import sys

import kopf
import kopf_loop
from manifests import child, name_of, ordinal_of
from small_client import CONFIG_MAPS, DATABASES, create_if_missing, delete, get, items


@kopf.on.create(*kopf_loop.RESOURCE)
def fixed(body, name, **_):
    replicas = get(DATABASES, name)["spec"]["replicas"]
    for ordinal in range(replicas):
        create_if_missing(CONFIG_MAPS, child(body, "ConfigMap", f"member-{ordinal}"))
    for member in items(CONFIG_MAPS, body):
        if ordinal_of(member) >= replicas:
            delete(CONFIG_MAPS, name_of(member))


def buggy(body, name, old, new, **_):
    if new < old:
        delete(CONFIG_MAPS, f"member-{old - 1}")
    else:
        fixed(body, name)


kopf.on.update(*kopf_loop.RESOURCE, field="spec.replicas")({"buggy": buggy, "fixed": fixed}[sys.argv[1]])
kopf_loop.run()
