"""A reconcile loop on the official Kubernetes client."""

import sys
import time

from kubernetes import client, config, watch
from urllib3.exceptions import HTTPError

RETRY_S = 0.05
DATABASES = ("example.com", "v1", "default", "databases")

config.load_kube_config()
core, custom = client.CoreV1Api(), client.CustomObjectsApi()


def run(buggy, fixed):
    """Reconcile each Database when it is listed or changes. After an error, start again with a list."""
    reconcile = {"buggy": buggy, "fixed": fixed}[sys.argv[1]]
    while True:
        try:
            listed = custom.list_namespaced_custom_object(*DATABASES, resource_version="0")
            for database in listed["items"]:
                reconcile(database)
            since = listed["metadata"]["resourceVersion"]
            for event in watch.Watch().stream(custom.list_namespaced_custom_object, *DATABASES, resource_version=since):
                if event["type"] != "DELETED":
                    reconcile(event["object"])
        except (client.ApiException, HTTPError) as error:
            print("retrying after", error, flush=True)
            time.sleep(RETRY_S)
