# The dashboards of deploy/grafana, which `configure` adds to its copy of this folder, for Grafana's sidecar.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
generatorOptions:
  disableNameSuffixHash: true
  labels: {grafana_dashboard: "1"}
  # Flux would take Grafana's variables for its own.
  annotations: {kustomize.toolkit.fluxcd.io/substitute: disabled}
configMapGenerator:
