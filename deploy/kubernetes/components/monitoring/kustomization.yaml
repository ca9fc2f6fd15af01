# For the Prometheus Operator. `configure` adds the alerts of deploy/prometheus to its copy of this folder.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - pod-monitor.yaml
