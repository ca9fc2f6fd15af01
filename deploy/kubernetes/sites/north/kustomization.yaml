# The site north. Its name is in the names of its pods, which must be unique across all sites.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../../base/site]
nameSuffix: -north
labels:
  - pairs: {securanet/site: north}
    includeSelectors: true
replicas:
  - {name: store, count: 1}
