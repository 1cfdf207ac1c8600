name: Kubus cluster
description: Install Kubus as kind, and create a Kubernetes cluster
branding:
  color: blue
  icon: box
# Except for `provider`, the inputs have the names and defaults of helm/kind-action, so that a workflow changes only its
# `uses` line.
inputs:
  config:
    description: Path of a kind config
  cluster_name:
    description: Name of the cluster
    default: chart-testing
  node_image:
    description: A node image such as kindest/node:v1.33.1, whose tag selects the Kubernetes version
  kubeconfig:
    description: The kubeconfig file to update
  wait:
    description: Minimum time that the nodes have to become ready
    default: 60s
  verbosity:
    description: From 1, list the actors as they start
    default: "0"
  install_only:
    description: Install the command, but create no cluster
    default: "false"
  provider:
    description: With docker, the nodes are containers, whose addresses the job can reach. With native, they are not.
  version:
    description: Has no effect, because the revision of this action selects the version of Kubus
  version_file:
    description: Has no effect, like version
  kubectl_version:
    description: Has no effect, because the job uses the runner's kubectl
  registry:
    description: Start a registry in Docker, from which the nodes can pull
    default: "false"
  registry_image:
    description: Image of the registry
    default: registry:2
  registry_name:
    description: Name of the registry's container and host
    default: kind-registry
  registry_port:
    description: Port of the registry
    default: "5000"
  registry_enable_delete:
    description: Let clients delete images from the registry
    default: "false"
  cloud_provider:
    description: Give addresses to LoadBalancer Services
    default: "false"
  ignore_failed_clean:
    description: Let the job pass even if the cluster or the registry cannot be removed at its end
    default: "false"
outputs:
  LOCAL_REGISTRY:
    description: The registry's host and port
# A composite action cannot have a step at the end of the job.
runs:
  using: node24
  main: .github/action/launch.js
  post: .github/action/launch.js
