# One Kubernetes cluster over three zones, with a store and two gateways in each.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: securanet
resources: [../../base/shared, ../../sites/north, ../../sites/south, ../../sites/west]
components: [../../components/several-sites]
configMapGenerator:
  - name: settings
    behavior: merge
    literals:
      - SECURANET_INITIAL_STORES=store-north-0.stores:2600,store-south-0.stores:2600,store-west-0.stores:2600
patches:
  - target: {labelSelector: securanet/site=north, kind: StatefulSet|Deployment}
    patch: |
      - {op: add, path: /spec/template/spec/nodeSelector, value: {topology.kubernetes.io/zone: zone-of-north}}
  - target: {labelSelector: securanet/site=south, kind: StatefulSet|Deployment}
    patch: |
      - {op: add, path: /spec/template/spec/nodeSelector, value: {topology.kubernetes.io/zone: zone-of-south}}
  - target: {labelSelector: securanet/site=west, kind: StatefulSet|Deployment}
    patch: |
      - {op: add, path: /spec/template/spec/nodeSelector, value: {topology.kubernetes.io/zone: zone-of-west}}
