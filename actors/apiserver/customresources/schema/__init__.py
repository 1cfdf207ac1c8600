"""Structural schemas of custom resources.

structural, keywords        validation of a CRD's schema
rule_checks                 validation of the schema's CEL rules
structural_schema           the compiled schema, which validates, prunes and defaults objects
checks, formats, embedded   validation of individual values
rules, declare              evaluation of CEL rules, and the CEL types of a schema
shape                       the adapter through which request decoding uses a schema
"""
