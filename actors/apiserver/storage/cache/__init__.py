"""The watch cache.

`reflector` keeps the cache in sync with the datastore, and `watch_cache` has a `resource_cache` per resource. `entry`
defines cached objects and their change events. A `channel` groups the watches that receive identical events, and a
`watcher` buffers the events of one watch.

`lookup` finds the objects that a request selects. It uses a `revision_view` for the later pages of a list, and the
`node_index` for the Pods of one node.
"""
