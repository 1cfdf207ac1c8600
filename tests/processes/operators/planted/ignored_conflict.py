"""409, with the official client: the operator ignores a conflict, and expects the other write to trigger it again.

It does not watch the shared ConfigMap, so the Database is never registered there.
"""

from manifests import name_of
from official_loop import client, core, run


def buggy(database):
    try:
        fixed(database)
    except client.ApiException as error:
        if error.status != 409:
            raise


def fixed(database):
    directory = core.read_namespaced_config_map("directory", "default")
    if name_of(database) not in directory.data:
        directory.data[name_of(database)] = "registered"
        core.replace_namespaced_config_map("directory", "default", directory)


run(buggy, fixed)
