# The pods of one site. A folder in ../../sites gives them its name.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [store.yaml, gateway.yaml]
patches:
  - path: pod.yaml
    target: {kind: StatefulSet|Deployment}
