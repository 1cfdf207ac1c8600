"""The kube-proxy equivalent, which implements Services and NetworkPolicies as nftables rules.

actor                watches the API and syncs the rules
tables               the nftables table of each IP family
sync_rate            the rate limit for rule syncs
service, endpoints   the parts of Services and EndpointSlices that the rules need
nftables/            rendering and writing of rules; `kernel` sets up forwarding, addresses and routes
policies/            NetworkPolicies
healthcheck/         health check endpoints for load balancers
load_balancer_ips    load balancer IPs on this machine, announced with ARP and NDP
localhost            Service ports at 127.0.0.1
shared_ports         the ports that belong to programs and other clusters on this machine
ingress/             HAProxy, which serves Ingresses
firewall             repair and diagnosis of the machine's own firewall
metrics              the network programming latency
node                 the parts of the local Node that the rules need
other_machines       routes to Pods on other machines, using `pod_routes` and `links`
"""
