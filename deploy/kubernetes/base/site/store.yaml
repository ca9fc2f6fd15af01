apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: store
spec:
  serviceName: stores
  replicas: 1
  # No store becomes ready without the others.
  podManagementPolicy: Parallel
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {app.kubernetes.io/name: securanet, app.kubernetes.io/component: store}
  template:
    metadata:
      labels: {app.kubernetes.io/name: securanet, app.kubernetes.io/component: store}
      annotations:
        backup.velero.io/backup-volumes-excludes: data
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: securanet, app.kubernetes.io/component: store}
      containers:
        - name: securanet
          env:
            - {name: SECURANET_ADVERTISE, value: "$(SECURANET_NODE).$(STORE_DOMAIN):2600"}
          ports:
            - {name: cluster, containerPort: 2600}
          # Caches 128 MiB, messages in transit 256 MiB, write buffers 292 MiB; the rest is for the program and the page cache.
          resources:
            requests: {cpu: 500m, memory: 1536Mi}
            limits: {memory: 1536Mi}
          volumeMounts:
            - {name: store-enrolment, mountPath: /secrets/store, readOnly: true}
      volumes:
        - name: config
          configMap: {name: store}
        - name: store-enrolment
          secret: {secretName: store-enrolment}
  volumeClaimTemplates:
    # The API server adds version and kind; without them, Argo CD with server-side apply is never in sync.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          # A store must never start on a copy of its volume.
          velero.io/exclude-from-backup: "true"
      spec:
        accessModes: [ReadWriteOncePod]
        resources:
          requests: {storage: 50Gi}
