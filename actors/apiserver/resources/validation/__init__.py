"""Validation common to all kinds: `validation` is the entry point, `walk` applies the rules of each type along the
schema, `field` builds errors, and `metadata` checks ObjectMeta. `go_structs` and `empty_values` format the values
that errors quote.
"""
