"""The API server. A request passes through these packages:

    http/             TLS connections and HTTP parsing
    authentication/   client certificates, tokens and bus identities
    flowcontrol/      API Priority and Fairness
    authorization/    RBAC, the Node authorizer and authorization webhooks
    request/          the handler that takes a request through all the other packages
    verbs/            get, list, watch, create, update, patch, delete, and the subresources
    serializer/       encoding and decoding of JSON, YAML and Protobuf
    resources/        defaults, validation, table columns, patches and discovery for the built-in kinds
    admission/        admission plugins, webhooks and policies
    storage/          datastore transactions, the watch cache, and allocation of Service IPs and ports

`customresources/` serves CustomResourceDefinitions, `aggregator/` serves APIServices, and `monitoring/` provides
metrics, health checks and audit logging. `history/` records writes for `kubus history`. `addons/` creates the objects
of the built-in add-ons. `actor` assembles the server, and `kubus.api.messages` defines its bus API.
"""
