# The site south. Its name is in the names of its pods, which must be unique across all sites.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../../base/site]
nameSuffix: -south
labels:
  - pairs: {securanet/site: south}
    includeSelectors: true
replicas:
  - {name: store, count: 1}
