# What exists once in each Kubernetes cluster.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [namespace.yaml, services.yaml, disruption-budgets.yaml]
generatorOptions:
  # A change gives a ConfigMap a new name, and pods that are not replaced yet need the old one to restart.
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false
    kustomize.toolkit.fluxcd.io/prune: disabled
configMapGenerator:
  - name: store
    files: [node.toml=store.toml]
  - name: gateway
    files: [node.toml=gateway.toml]
  # The environment of all pods; overlays and your settings add to it.
  - name: settings
    literals:
      # A store is reached at POD.STORE_DOMAIN. This is the headless Service, in the pod's first search domain.
      - STORE_DOMAIN=stores
