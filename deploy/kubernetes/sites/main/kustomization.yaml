# The site main. Its name is in the names of its pods, which must be unique across all sites.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../../base/site]
nameSuffix: -main
labels:
  - pairs: {securanet/site: main}
    includeSelectors: true
replicas:
  - {name: store, count: 3}
