# Limits incoming connections. With three Kubernetes clusters, add the other sites' networks in policy.yaml.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [policy.yaml]
