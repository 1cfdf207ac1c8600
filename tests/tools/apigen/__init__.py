"""The generator of everything that Kubus derives from the published Kubernetes API: `python -m tests.tools.apigen`.

`inputs` obtains the pinned dependencies, and `derived` turns the Go modules of a version into its definitions.
`schemas`, `protos` and `typed_dicts` each render one kind of file for `outputs`.
`decisions` lists what a new version leaves to the maintainer.
"""
