# Sends all mail through a smarthost. Name it in gateway.toml; the Secret `smarthost` has the key `password`.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: Deployment, labelSelector: securanet/site}
    patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: all}
      spec:
        template:
          spec:
            containers:
              - name: securanet
                volumeMounts:
                  - {name: smarthost, mountPath: /secrets/smarthost, readOnly: true}
            volumes:
              - name: smarthost
                secret: {secretName: smarthost}
configMapGenerator:
  - name: smarthost-for-gateways
    files: [text=gateway.toml]
    options:
      annotations: {config.kubernetes.io/local-config: "true"}
replacements:
  # Appends gateway.toml to the gateways' node file: an index after the last line adds a line.
  - source: {kind: ConfigMap, name: smarthost-for-gateways, fieldPath: data.text}
    targets:
      - select: {kind: ConfigMap, name: gateway}
        fieldPaths: ["data.[node.toml]"]
        options: {delimiter: "\n", index: 1000000}
