"""Intermediate state, with kopf: the status is the only record of a Secret that has a generated name.

If the operator stops between the two writes, it creates a second Secret.
"""

import secrets
import sys

import kopf
import kopf_loop
from manifests import child, name_of
from small_client import SECRETS, items, request, set_status


def create_secret(database):
    return request("POST", SECRETS, child(database, "Secret", "password-", stringData={"value": secrets.token_hex()}))


def buggy(body, status, **_):
    if "secretName" not in status:
        set_status(body, secretName=name_of(create_secret(body)))


def fixed(body, **_):
    existing = items(SECRETS, body)
    set_status(body, secretName=name_of(existing[0] if existing else create_secret(body)))


kopf.on.create(*kopf_loop.RESOURCE)({"buggy": buggy, "fixed": fixed}[sys.argv[1]])
kopf_loop.run()
