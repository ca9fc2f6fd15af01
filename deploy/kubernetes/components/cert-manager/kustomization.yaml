# A certificate from cert-manager instead of the Secret `tls`. Name your issuer in certificate.yaml.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [certificate.yaml]
patches:
  - target: {kind: Deployment, labelSelector: securanet/site}
    patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: all}
      spec:
        template:
          spec:
            volumes:
              - name: tls
                secret: {secretName: tls-issued}
replacements:
  - source: {kind: ConfigMap, name: settings, fieldPath: data.SECURANET_HOSTNAME}
    targets:
      - select: {kind: Certificate}
        fieldPaths: [spec.dnsNames.0]
