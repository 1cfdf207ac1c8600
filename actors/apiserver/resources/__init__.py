"""The built-in kinds, and the operations that the API server applies to objects of any kind.

registry, resource   the registry and the `Resource` that describes each API resource
resource_builders    helpers for defining resources
schema/              type checking of objects, based on the upstream OpenAPI schemas
kinds/               defaulting and validation for each kind
validation/          metadata validation and field errors, common to all kinds
prepare              server-populated fields: uid, timestamps, generation
unsupported          warnings about fields that have no effect in Kubus
patch/, apply/       patches, server-side apply and managed fields
columns/             table columns for `kubectl get`
discovery/           discovery and OpenAPI documents
bootstrap/           the objects that every cluster starts with

Apart from `bootstrap/` and the schema caches, the code is pure and takes the current time as the argument `now`. Client
errors are raised as `ApiError`.
"""
