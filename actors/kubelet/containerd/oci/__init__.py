"""OCI runtime support: the self-test and wrapper script of crun, and the configs of sandboxes."""
