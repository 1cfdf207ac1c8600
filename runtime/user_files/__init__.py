"""The reader for the files that users write. docs/reference/input-files.md states its rules and limits.

No other package parses YAML, so that a file has the same meaning wherever Kubus reads it.

files       finding files, reading them within a size limit, and decoding their text
syntax      parsing YAML and JSON into nodes, within limits on depth and alias expansion
scalars     which unquoted values are booleans, numbers or null
documents   converting nodes into JSON values with line numbers; the entry point for most callers
current_context  finding the cluster of kubectl's current context
writing     writing YAML in which strings remain strings
"""
