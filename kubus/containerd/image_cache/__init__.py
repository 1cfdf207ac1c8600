"""The image cache that all nodes, builds and clusters of one user share.

The cache loads its blobs into containerd, which then pulls as usual. Two other designs are worse. A caching mirror
would need a listener that Pods can reach, and changes to users' hosts.toml files. A shared content store would give
a layer to any manifest that names its digest, without a check of permissions.

A node that waits for another node's download resolves the tag only afterwards, and finishes that much later. It cannot
start containerd's pull earlier and hold it back with an open write, because containerd 1.6 locks its whole database
while it waits for a write. `python -m tests.tools.bench.bench_pull_networks` compares pulls with and without it.

store      the files of the cache, their locks and the size limit
endpoints  the servers, certificates and proxies with which a node's containerd reaches a registry
transport  short HTTP requests to those servers
registry   resolves tags, reads manifests and checks permissions
loader     copies blobs from the cache to containerd
collector  copies the blobs that containerd downloads to the cache
pull       decides where each blob comes from, and when containerd's pull starts
"""
