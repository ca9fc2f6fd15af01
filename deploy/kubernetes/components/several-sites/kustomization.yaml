# Kubernetes may stop the stores of all sites at once. Each waits for its turn, longer than a permit lasts (10 minutes).
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
configMapGenerator:
  - name: settings
    behavior: merge
    literals: [SECURANET_PERMIT_WAIT_SECONDS=840]
patches:
  - target: {kind: StatefulSet}
    patch: |
      - {op: replace, path: /spec/template/spec/terminationGracePeriodSeconds, value: 900}
