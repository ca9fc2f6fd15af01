apiVersion: v1
kind: Service
metadata:
  name: rspamd
spec:
  selector: {app.kubernetes.io/name: rspamd, app.kubernetes.io/component: filter}
  ports:
    - {name: scan, port: 11333, targetPort: scan}
    - {name: controller, port: 11334, targetPort: controller}
---
# What the classifier has learned.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: rspamd
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 2Gi}
---
# One pod: while it restarts, gateways accept mail without this check.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: rspamd
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app.kubernetes.io/name: rspamd, app.kubernetes.io/component: filter}
  template:
    metadata:
      labels: {app.kubernetes.io/name: rspamd, app.kubernetes.io/component: filter}
      annotations:
        cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: tmp
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 11333
        runAsGroup: 11333
        fsGroup: 11333
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: rspamd
          image: rspamd
          command: [rspamd, --no-fork]
          env:
            - name: RSPAMD_PASSWORD
              valueFrom:
                secretKeyRef: {name: rspamd, key: password}
          ports:
            - {name: scan, containerPort: 11333}
            - {name: controller, containerPort: 11334}
          resources:
            requests: {cpu: 250m, memory: 512Mi}
            limits: {memory: 2Gi}
          readinessProbe:
            httpGet: {path: /ping, port: controller}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/rspamd/local.d, readOnly: true}
            - {name: data, mountPath: /var/lib/rspamd, subPath: rspamd}
            - {name: tmp, mountPath: /tmp}
        - name: redis
          image: redis
          command: [redis-server, --bind, 127.0.0.1, --dir, /data, --maxmemory, 384mb, --maxmemory-policy, volatile-ttl]
          # Saving to the volume may need as much memory again.
          resources:
            requests: {cpu: 50m, memory: 128Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data, subPath: redis}
      volumes:
        - name: config
          configMap: {name: rspamd}
        - name: data
          persistentVolumeClaim: {claimName: rspamd}
        - name: tmp
          emptyDir: {}
