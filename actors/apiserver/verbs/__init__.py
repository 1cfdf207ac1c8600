"""The handlers of the API verbs.

get, list, watch     reads from the watch cache
create               defaults, admits, validates and stores a new object
update, patch        replace, patch or server-side apply an object
delete, deletion     `deletion` decides whether a delete removes or only marks an object
write_requests       parses the body and options of a write request
computed_resources   resource metrics and component statuses, which are never stored
reviews              TokenReview and the access reviews
subresources/        binding, eviction, log, scale and other subresources
connect/             exec, attach, port-forward and the proxy subresources
"""
