"""Lost response: the operator assumes that a create without a response has failed, and retries with a new password.

The retry finds that the Secret exists, and the client receives a password that the server does not have. Passwords
are random, so only the scenario's check can detect the difference.
"""

import base64
import secrets

from manifests import child
from small_client import SECRETS, ApiError, create_if_missing, get, request, run


def new_password():
    return {"password": base64.b64encode(secrets.token_bytes()).decode()}


def create_password(database):
    while True:
        data = new_password()
        try:
            request("POST", SECRETS, child(database, "Secret", "server", data=data))
        except ApiError as error:
            if "AlreadyExists" not in str(error):
                continue
        return data


def buggy(database):
    server = get(SECRETS, "server")
    data = server["data"] if server else create_password(database)
    create_if_missing(SECRETS, child(database, "Secret", "client", data=data))


def fixed(database):
    server = create_if_missing(SECRETS, child(database, "Secret", "server", data=new_password()))
    create_if_missing(SECRETS, child(database, "Secret", "client", data=server["data"]))


run(buggy, fixed)
