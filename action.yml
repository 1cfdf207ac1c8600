name: Kubus cluster
description: Install Kubus as kind, and create a Kubernetes cluster
branding:
  color: blue
  icon: box
# The inputs have the names and defaults of helm/kind-action, so that a workflow changes only its `uses` line.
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
  version:
    description: Has no effect
    deprecationMessage: The revision of this action selects the version of Kubus.
  kubectl_version:
    description: Has no effect
    deprecationMessage: Kubus uses the runner's kubectl.
  registry:
    description: Must be false
    default: "false"
  cloud_provider:
    description: Must be false
    default: "false"
runs:
  using: composite
  steps:
    - name: Check the inputs
      shell: bash
      env:
        REGISTRY: ${{ inputs.registry }}
        CLOUD_PROVIDER: ${{ inputs.cloud_provider }}
      run: |
        if [ "$REGISTRY" = true ]; then
          echo "::error::registry is not supported; start a registry at localhost:5000 or localhost:5001 in another step"
          exit 1
        fi
        if [ "$CLOUD_PROVIDER" = true ]; then
          echo "::error::cloud_provider is not supported; set load_balancer.enabled in the file of KUBUS_KIND_SETTINGS"
          exit 1
        fi
    - name: Install Kubus
      shell: bash
      run: |
        python3 -m venv "$RUNNER_TEMP/kubus"
        "$RUNNER_TEMP/kubus/bin/pip" install --quiet --constraint "$GITHUB_ACTION_PATH/constraints.txt" "$GITHUB_ACTION_PATH"
    - name: Install the kind command
      shell: bash
      # A separate directory, so that the job's python and pip stay the same.
      run: |
        "$RUNNER_TEMP/kubus/bin/kubus" kind install "$RUNNER_TEMP/kubus-bin" --install-missing
        ln -sf "$RUNNER_TEMP/kubus/bin/kubus" "$RUNNER_TEMP/kubus-bin/kubus"
        echo "$RUNNER_TEMP/kubus-bin" >>"$GITHUB_PATH"
    - name: Allow port mappings below 1024
      shell: bash
      # The cluster is rootless. A self-hosted runner outlives the job, so its settings stay as they are.
      run: |
        if [ "$RUNNER_ENVIRONMENT" = github-hosted ]; then
          sudo sysctl --write net.ipv4.ip_unprivileged_port_start=0
        fi
    - name: Create the cluster
      shell: bash
      env:
        INSTALL_ONLY: ${{ inputs.install_only }}
        INPUT_NAME: ${{ inputs.cluster_name }}
        INPUT_CONFIG: ${{ inputs.config }}
        INPUT_IMAGE: ${{ inputs.node_image }}
        INPUT_KUBECONFIG: ${{ inputs.kubeconfig }}
        INPUT_WAIT: ${{ inputs.wait }}
        INPUT_VERBOSITY: ${{ inputs.verbosity }}
      run: |
        if [ "$INSTALL_ONLY" != true ]; then
          kubus kind create cluster --name "$INPUT_NAME" --config "$INPUT_CONFIG" --image "$INPUT_IMAGE" \
            --kubeconfig "$INPUT_KUBECONFIG" --wait "${INPUT_WAIT:-0}" --verbosity "${INPUT_VERBOSITY:-0}"
        fi
