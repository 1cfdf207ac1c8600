"""429, with kopf: the operator treats every client error except a conflict as permanent.

If the API server throttles the request, the Service is never created.
"""

import sys

import kopf
import kopf_loop
from manifests import child
from small_client import SERVICES, ApiError, create_if_missing


def buggy(code):
    return 400 <= code < 500 and code != 409


def fixed(code):
    return code in (400, 422)


is_permanent = {"buggy": buggy, "fixed": fixed}[sys.argv[1]]


@kopf.on.create(*kopf_loop.RESOURCE)
def create(body, **_):
    try:
        create_if_missing(SERVICES, child(body, "Service", "endpoint", spec={"ports": [{"port": 5432}]}))
    except ApiError as error:
        if is_permanent(error.code):
            raise kopf.PermanentError(str(error)) from error
        raise


kopf_loop.run()
