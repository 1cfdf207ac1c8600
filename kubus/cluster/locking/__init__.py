"""The administrative lock, which runs commands that change keys, certificates, members, nodes or config one at a time.

machine_lock   excludes other commands on the same data directory; works whether or not the cluster runs
cluster_lock   excludes commands on other control-plane machines, with a Lease

Commands take both through `kubus.cli.admin_lock`. Those that change shared keys or nodes fail without the Lease. Those
that repair or save the cluster, such as `member add`, `bundle revoke` and `snapshot save`, continue without it. Those
that change only this machine, such as `up`, `snapshot restore` and `member reset`, take only the machine's lock.
"""
