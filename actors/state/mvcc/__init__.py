"""The in-memory multi-version key store (`store`), with transactions (`txn`), watches (`watch`) and leases (`lease`).

`history` holds superseded versions until they are compacted, and `versions` defines their packed form.
"""
