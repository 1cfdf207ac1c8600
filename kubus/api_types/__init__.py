"""TypedDicts for Kubernetes objects, with one generated module for each group version, such as `core_v1` and `apps_v1`.

They describe the newest supported Kubernetes version. Every key is optional, as in a patch. A field that the API server
returns as null when it is empty has `None` in its type.

Kubus imports these modules only under `TYPE_CHECKING`, so they cost its components no start time and no memory.
"""
