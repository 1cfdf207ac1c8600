"""Directs the user's programs to one cluster, and keeps them from the user's other clusters.

This protects against mistakes, and is no security boundary.

redirection     chooses and combines the following means
variables       the environment variables through which clients find a cluster
other_clusters  finds the user's kubeconfigs, and tells which of them lead to a remote cluster
namespace       covers those files in a mount namespace
home            a home directory without them, where no namespace can be had
python_clients  redirects the Python clients that ignore the variables
"""
