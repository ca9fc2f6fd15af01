# The address at which other sites reach this site's store.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [service.yaml]
patches:
  # With this label, the component network-policy admits the other sites.
  - target: {kind: StatefulSet}
    patch: |
      - {op: add, path: /spec/template/metadata/labels/securanet~1load-balancer, value: "true"}
