"""Harmless traits for which an exploration needs excuses. An operator has all of them if $TRAITS is set.

They concern a Report and its objects, because a write to the Database would cause a reconcile that repairs some bugs.
"""

import itertools
import os
import runpy
import sys
import threading
import time

IS_ENABLED = "TRAITS" in os.environ
RANDOM = {"annotations": {"instance": str(os.getpid())}} if IS_ENABLED else {}  # for all objects of the operator
BEAT_S, TIMER_BEATS = 0.3, 80
CUSTOM = "/apis/example.com/v1/namespaces/default"
REPORT = {"apiVersion": "example.com/v1", "kind": "Report"}
POD = {"restartPolicy": "Never", "containers": [{"name": "main", "image": "report"}]}
JOB = {"metadata": {"name": "trait-job"}, "spec": {"ttlSecondsAfterFinished": 0, "template": {"spec": POD}}}


def start(request, error_type):
    def create(path, obj):
        try:
            request("POST", path, obj)
        except error_type as error:
            if error.code != 409:
                raise

    if IS_ENABLED:
        threading.Thread(target=_run, args=(request, create), daemon=True).start()


def _beats():
    for beat in itertools.count():
        yield beat
        time.sleep(BEAT_S)


def _run(request, create):
    is_restart = next(beat for beat in _beats() if request("GET", f"{CUSTOM}/databases")["items"]) == 0
    create(f"{CUSTOM}/reports", REPORT | {"metadata": {"name": "trait-report"}})
    path = f"{CUSTOM}/reports/trait-report"
    if "status" not in request("GET", path):
        create("/apis/batch/v1/namespaces/default/jobs", JOB)
        request("PATCH", f"{path}/status", {"status": {"completionTime": "2026-01-01T00:00:00Z"}})
    for beat in _beats():
        request(
            "PATCH", f"{path}/status", {"status": {"beat": time.time(), "archived": is_restart or beat > TIMER_BEATS}}
        )


if __name__ == "__main__":  # the arguments are an operator's script and its version
    from small_client import ApiError, request

    start(request, ApiError)
    del sys.argv[0]
    runpy.run_path(sys.argv[0])
