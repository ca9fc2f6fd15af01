# The site west. Its name is in the names of its pods, which must be unique across all sites.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../../base/site]
nameSuffix: -west
labels:
  - pairs: {securanet/site: west}
    includeSelectors: true
replicas:
  - {name: store, count: 1}
