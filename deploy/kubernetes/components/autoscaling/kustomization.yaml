# Scales gateways by open connections. It is a component of a site, and needs an adapter for custom metrics.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [autoscaler.yaml]
patches:
  # Otherwise each `kubectl apply` would reset the number.
  - target: {kind: Deployment}
    patch: |
      - {op: remove, path: /spec/replicas}
