# Mounts the ConfigMap `source-ca` for `securanet source add --authority`. Only that command reads it, so pods start without it.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: StatefulSet|Deployment, labelSelector: securanet/site}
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
                  - {name: source-ca, mountPath: /source-ca, readOnly: true}
            volumes:
              - name: source-ca
                configMap: {name: source-ca, optional: true}
