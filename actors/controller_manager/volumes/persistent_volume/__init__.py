"""Binds PersistentVolumeClaims (PVCs) to PersistentVolumes (PVs) and reclaims released PVs.

`claims` and `volumes` reconcile one object each, with the rule in `kubus.api.objects.volume_matching`. `provisioner`
creates PVs for the default StorageClass, and `protection` manages in-use finalizers. `controller` runs all of them. The
`local_volumes` package manages the provisioner's directories.
"""
