"""Certificates, keys and other credentials.

generation, pki, pki_files, child_process  generate certificates and keys, in a child process at startup
bus_keys, key_distribution                 CURVE keys for the bus between machines, and their distribution
kubeconfig                                 the administrator's kubeconfig
kubeconfig_merge                           merges Kubus' entries into a user's kubeconfig
user_kubeconfig                            adds and removes a cluster's context in the user's kubeconfig file
machine_bundle                             the credentials and config for another machine, in one file
encryption, token_keys, masters            rotate the keys for encryption at rest and for tokens on all API servers
expiry, renewal, kubelet_certificate       certificate expiry and renewal
key_checks                                 the credential checks of `kubus doctor`
"""
