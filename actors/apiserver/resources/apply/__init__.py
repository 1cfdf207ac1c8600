"""Server-side apply and field management, as specified by KEP-555 and structured-merge-diff.

Every write records in `metadata.managedFields` which manager set which fields. An apply merges a manager's
configuration into the object. It fails on conflicts with other managers unless it is forced. It removes fields that the
manager no longer applies, unless another manager owns them.

    field_set       FieldsV1 sets and set operations
    merge_types     merge types (atomic, granular, associative list) and comparison
    kind_types      the merge type of each built-in or custom kind
    values          merging, field removal, and the field set of a configuration
    managers        managedFields entries: identity, order, limits, validation
    tracking        field ownership for create and update requests
    server_side     the apply algorithm, with conflict detection and pruning
    type_check      type errors in a configuration
    request         decoding of apply requests and filtering for subresources

Entries and field sets are never modified in place. A result shares unchanged parts with its input, and is the same
object if nothing changed.
"""
