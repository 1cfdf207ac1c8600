"""Runs a local command in place of the Deployment in an operator's published manifests.

installation  decides what to apply, which certificates to issue, and where webhook Services lead
operator      applies the manifests, and gives the command the environment and volumes of the Pod
readiness     detects when the command serves its webhooks
sandbox       starts the command in its own namespaces, and relays its connections
pod_servers   runs the commands that stand in for the Pods to which the operator connects
pod_network   resolves the names and addresses of Pods and Services in the sandbox
launcher      the program that creates those namespaces
"""
