# rspamd with Redis, which checks all mail of the gateways for spam and learns from users. The Secret `rspamd` has the key `password`.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [rspamd.yaml]
images:
  - {name: rspamd, newName: rspamd/rspamd, newTag: "3.12"}
  - {name: redis, newTag: "7.2"}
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
                  - {name: rspamd, mountPath: /secrets/rspamd, readOnly: true}
            volumes:
              - name: rspamd
                secret: {secretName: rspamd}
configMapGenerator:
  - name: rspamd
    files:
      - local.d/logging.inc
      - local.d/options.inc
      - local.d/redis.conf
      - local.d/worker-controller.inc
      - local.d/worker-normal.inc
      - local.d/worker-proxy.inc
  - name: rspamd-for-gateways
    files: [text=gateway.toml]
    options:
      annotations: {config.kubernetes.io/local-config: "true"}
replacements:
  # Appends gateway.toml to the gateways' node file: an index after the last line adds a line.
  - source: {kind: ConfigMap, name: rspamd-for-gateways, fieldPath: data.text}
    targets:
      - select: {kind: ConfigMap, name: gateway}
        fieldPaths: ["data.[node.toml]"]
        options: {delimiter: "\n", index: 1000000}
