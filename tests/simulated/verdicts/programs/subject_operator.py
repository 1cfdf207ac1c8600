"""The subjects as operators for `kubus explore`. The argument selects one."""

import contextlib
import itertools
import socket
import sys
import threading
import time
import traceback

from manifests import child
from small_client import CONFIG_MAPS, ApiError, create_if_missing, request, run

SUBJECT, sys.argv[1] = sys.argv[1], "fixed"


def reconcile(database):
    if SUBJECT != "idle":
        create_if_missing(CONFIG_MAPS, child(database, "ConfigMap", "pulse"))
    if SUBJECT == "crashing":
        raise RuntimeError("a planted crash")
    try:
        if SUBJECT == "failing handler":
            raise KeyError("a planted error")
        if SUBJECT == "unreachable server":
            with socket.socket() as unused:  # bound, but not listening
                unused.bind(("127.0.0.1", 0))
                socket.create_connection(unused.getsockname())
    except KeyError, OSError:
        traceback.print_exc()


def count_seconds():
    for second in itertools.count():
        with contextlib.suppress(ApiError):  # the next write repairs it
            request("PATCH", f"{CONFIG_MAPS}/pulse", {"data": {"uptime": str(second)}})
        time.sleep(1)


print("starting")
if SUBJECT == "dead":
    threading.Event().wait()
elif SUBJECT == "never quiet":
    threading.Thread(target=count_seconds, daemon=True).start()
elif SUBJECT == "failing kopf handler":
    import kopf

    kopf.on.create("example.com", "v1", "databases", id="create")(lambda **_: 1 / 0)
    kopf.configure()
    kopf.run(standalone=True, namespaces=["default"])
run(reconcile, reconcile)
