# Backs up to an S3 bucket. Name it in store.toml; the Secret `backup` has the files that are named there.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: StatefulSet, labelSelector: securanet/site}
    patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: all}
      spec:
        template:
          spec:
            containers:
              - name: securanet
                volumeMounts:
                  - {name: backup, mountPath: /secrets/backup, readOnly: true}
                  # For the temporary files of `backup browse`, `restore` and `verify --replay`.
                  - {name: temporary, mountPath: /tmp}
            volumes:
              # Optional, so that a missing Secret stops the backup and not the store.
              - name: backup
                secret: {secretName: backup, optional: true}
              - name: temporary
                emptyDir: {}
configMapGenerator:
  - name: backup-for-stores
    files: [text=store.toml]
    options:
      annotations: {config.kubernetes.io/local-config: "true"}
replacements:
  # Appends store.toml to the stores' node file: an index after the last line adds a line.
  - source: {kind: ConfigMap, name: backup-for-stores, fieldPath: data.text}
    targets:
      - select: {kind: ConfigMap, name: store}
        fieldPaths: ["data.[node.toml]"]
        options: {delimiter: "\n", index: 1000000}
