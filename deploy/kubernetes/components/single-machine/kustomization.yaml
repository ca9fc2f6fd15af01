# For a trial on one machine, such as kind or minikube: the stores share it, and volumes need no CSI driver.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: StatefulSet}
    patch: |
      - {op: remove, path: /spec/template/spec/affinity}
      - {op: replace, path: /spec/volumeClaimTemplates/0/spec/accessModes, value: [ReadWriteOnce]}
      - {op: replace, path: /spec/template/spec/containers/0/resources/requests, value: {cpu: 100m, memory: 256Mi}}
