# Three stores and two gateways at one site.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: securanet
resources: [../../base/shared, ../../sites/main]
configMapGenerator:
  - name: settings
    behavior: merge
    literals:
      - SECURANET_INITIAL_STORES=store-main-0.stores:2600,store-main-1.stores:2600,store-main-2.stores:2600
