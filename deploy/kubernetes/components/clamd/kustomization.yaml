# Two pods of ClamAV, which check all mail of the gateways for viruses.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [clamd.yaml]
images:
  # The image clamav/clamav exists only for x86-64.
  - {name: clamav, newName: clamav/clamav-debian, newTag: "1.4"}
configMapGenerator:
  - name: clamd
    files: [clamd.conf, freshclam.conf]
  - name: clamd-for-gateways
    files: [text=gateway.toml]
    options:
      annotations: {config.kubernetes.io/local-config: "true"}
replacements:
  # Appends gateway.toml to the gateways' node file: an index after the last line adds a line.
  - source: {kind: ConfigMap, name: clamd-for-gateways, fieldPath: data.text}
    targets:
      - select: {kind: ConfigMap, name: gateway}
        fieldPaths: ["data.[node.toml]"]
        options: {delimiter: "\n", index: 1000000}
