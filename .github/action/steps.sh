#!/usr/bin/env bash
# The steps of the GitHub action. The arguments name the functions to run, which are `set_up` or `clean_up` in a job.
# The runner passes each input as INPUT_NAME, and each line of $GITHUB_STATE as STATE_name to the clean-up.
set -euo pipefail

source_dir=$(cd "$(dirname "$0")/../.." && pwd)
kubus=$RUNNER_TEMP/kubus/bin/kubus
cluster=${INPUT_CLUSTER_NAME:-chart-testing}
registry_name=${INPUT_REGISTRY_NAME:-kind-registry}
registry_port=${INPUT_REGISTRY_PORT:-5000}
registry=$registry_name:$registry_port
provider=${INPUT_PROVIDER:-${KUBUS_PROVIDER:-native}}

set_up() {
  check_inputs
  install_kubus
  install_kind
  prepare_hosted_runner
  claim_cluster
  if [ "$INPUT_REGISTRY" = true ]; then start_registry; fi
  if [ "$INPUT_INSTALL_ONLY" != true ]; then create_cluster; fi
}

fail() {
  echo "::error::$1"
  exit 1
}

check_inputs() {
  local name
  for name in INSTALL_ONLY REGISTRY REGISTRY_ENABLE_DELETE CLOUD_PROVIDER IGNORE_FAILED_CLEAN; do
    [[ $(printenv "INPUT_$name") =~ ^(true|false|)$ ]] || fail "${name,,} must be true or false"
  done
  [[ $cluster =~ ^[a-z0-9.-]+$ ]] || fail "cluster_name must consist of lower-case letters, digits, '.' and '-'"
  [[ $provider =~ ^(native|docker)$ ]] || fail "provider must be native or docker"
  [[ $registry_name =~ ^[a-zA-Z0-9][a-zA-Z0-9_.-]*$ ]] || fail "registry_name must be a host name"
  [[ $registry_port =~ ^[1-9][0-9]{0,4}$ ]] || fail "registry_port must be a port number"
  for name in VERSION VERSION_FILE; do
    [ -z "$(printenv "INPUT_$name")" ] || echo "${name,,} has no effect: the action's revision selects the version of Kubus."
  done
  if [ -n "$INPUT_KUBECTL_VERSION" ]; then echo "kubectl_version has no effect: the job uses the runner's kubectl."; fi
}

# GitHub's runners have Python 3.14 in their tool cache, but not on the PATH.
find_python() {
  local python
  for python in "${RUNNER_TOOL_CACHE:-}"/Python/3.14.*/*64/bin/python3.14 python3.14 python3; do
    if "$python" -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 14))' 2>/dev/null; then
      echo "$python"
      return
    fi
  done
  return 1
}

install_kubus() {
  local python
  if [ -x "$kubus" ]; then return; fi  # a job with several clusters uses the action several times
  python=$(find_python) || fail "Kubus needs Python 3.14 or newer; run actions/setup-python before this action"
  "$python" -m venv "$RUNNER_TEMP/kubus"
  "$RUNNER_TEMP/kubus/bin/pip" install --quiet --constraint "$source_dir/constraints.txt" "$source_dir"
}

# The commands get a separate directory, so that the job's python and pip stay the same.
install_kind() {
  local options=()
  if [ "$provider" = native ]; then options=(--install-missing); fi
  "$kubus" kind install "$RUNNER_TEMP/kubus-bin" "${options[@]}"
  ln -sf "$kubus" "$RUNNER_TEMP/kubus-bin/kubus"
  echo "$RUNNER_TEMP/kubus-bin" >>"$GITHUB_PATH"
  if [ -n "$INPUT_PROVIDER" ]; then
    export KUBUS_PROVIDER=$provider
    echo "KUBUS_PROVIDER=$provider" >>"$GITHUB_ENV"
  fi
}

# A native cluster is rootless. A self-hosted runner outlives the job, so its settings stay as they are.
prepare_hosted_runner() {
  if [ "$provider" = native ] && [ "${RUNNER_ENVIRONMENT:-}" = github-hosted ]; then
    sudo sysctl --write net.ipv4.ip_unprivileged_port_start=0
    # GitHub does not promise that the job's user has delegated cgroups. If it has, limits are still enforced.
    export KUBUS_ALLOW_NO_CGROUPS=${KUBUS_ALLOW_NO_CGROUPS:-1}
    echo "KUBUS_ALLOW_NO_CGROUPS=$KUBUS_ALLOW_NO_CGROUPS" >>"$GITHUB_ENV"
  fi
}

# A cluster that already has the name belongs to another job. With install_only, a later step may create the cluster.
claim_cluster() {
  local existing
  existing=$("$kubus" kind --quiet get clusters)
  grep --quiet --line-regexp --fixed-strings -- "$cluster" <<<"$existing" || echo "cluster=$cluster" >>"$GITHUB_STATE"
}

start_registry() {
  local container
  container=$(docker create --name "$registry_name" --restart always --publish "127.0.0.1:$registry_port:$registry_port" \
    --env "REGISTRY_HTTP_ADDR=0.0.0.0:$registry_port" \
    --env "REGISTRY_STORAGE_DELETE_ENABLED=${INPUT_REGISTRY_ENABLE_DELETE:-false}" "${INPUT_REGISTRY_IMAGE:-registry:2}")
  echo "registry=$container" >>"$GITHUB_STATE"
  docker start "$container"
  if ! grep --quiet --line-regexp --fixed-strings "127.0.0.1 $registry_name" /etc/hosts; then
    echo "127.0.0.1 $registry_name" | sudo tee --append /etc/hosts
  fi
  echo "LOCAL_REGISTRY=$registry" >>"$GITHUB_OUTPUT"
}

create_cluster() {
  local options=() registry_host=localhost
  if [ "$provider" = docker ]; then registry_host=$registry_name; fi
  if [ "$INPUT_REGISTRY" = true ]; then
    options+=(--set "registries: {'$registry': {mirrors: ['http://$registry_host:$registry_port']}}")
  fi
  if [ "$INPUT_CLOUD_PROVIDER" = true ]; then options+=(--set "load_balancer: {enabled: true}"); fi
  "$kubus" kind create cluster --name "$cluster" --config "$INPUT_CONFIG" --image "$INPUT_NODE_IMAGE" \
    --kubeconfig "$INPUT_KUBECONFIG" --wait "${INPUT_WAIT:-0}" --verbosity "${INPUT_VERBOSITY:-0}" "${options[@]}"
  if [ "$INPUT_REGISTRY" = true ]; then announce_registry; fi
}

# Tools such as Tilt read this ConfigMap, which KEP-1755 defines.
announce_registry() {
  local hosting="host: \"$registry\""
  if [ "$provider" = docker ]; then  # the Pods of a native cluster cannot reach the registry on the runner's loopback
    docker network connect kind "$registry_name"
    hosting+=$'\n'"hostFromClusterNetwork: \"$registry\""
  fi
  kubectl --kubeconfig "$INPUT_KUBECONFIG" --context "kind-$cluster" --namespace kube-public \
    create configmap local-registry-hosting --from-literal "localRegistryHosting.v1=$hosting"
}

clean_up() {
  local status=0
  if [ -n "${STATE_registry:-}" ]; then docker rm --force --volumes "$STATE_registry" || status=1; fi
  if [ -n "${STATE_cluster:-}" ]; then
    "$kubus" kind delete cluster --name "$STATE_cluster" --kubeconfig "$INPUT_KUBECONFIG" || status=1
  fi
  [ "$INPUT_IGNORE_FAILED_CLEAN" = true ] || return "$status"
}

for step; do "$step"; done
