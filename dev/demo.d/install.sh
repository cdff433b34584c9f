# shellcheck shell=bash
# Installs the operator and Prometheus in the namespace felix. The caller's kubectl has to choose that namespace.

# On the demo's own cluster, tests may have left resource definitions, which Helm takes over. On a cluster of yours it never does.
install_operator() {
  local options=(--namespace felix --set "imageRegistry=${REGISTRY:-localhost}" --wait --timeout 3m)
  [ "${CLUSTER:-kube}" = current ] || options+=(--take-ownership)
  helm upgrade --install felix charts/felix "${options[@]}" >/dev/null
}

install_prometheus() {
  kubectl create configmap prometheus-alerts --from-file charts/felix/alerts.yaml --dry-run=client -o yaml | kubectl apply -f - >/dev/null
  sed -e "s/felix-demo/felix/; s|localhost/|${REGISTRY:-localhost}/|" tests/e2e/manifests/prometheus.yaml | kubectl apply -f - >/dev/null
}
