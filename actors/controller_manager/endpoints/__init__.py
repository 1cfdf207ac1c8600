"""Controllers that maintain the EndpointSlices and legacy Endpoints of Services.

`addresses` converts a Pod to an endpoint, and `slices` distributes endpoints over EndpointSlices. `legacy` builds the
Endpoints object, `mirror` copies user-managed Endpoints to EndpointSlices, and `controller` has the watches.
`components` adds the metrics endpoints of the scheduler, controller manager, proxy and DNS server.
"""
