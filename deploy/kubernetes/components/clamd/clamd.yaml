apiVersion: v1
kind: Service
metadata:
  name: clamd
spec:
  selector: {app.kubernetes.io/name: clamd, app.kubernetes.io/component: filter}
  ports:
    - {name: clamd, port: 3310, targetPort: clamd}
---
# Gateways defer mail while no clamd responds.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: clamd
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app.kubernetes.io/name: clamd, app.kubernetes.io/component: filter}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: clamd
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: clamd, app.kubernetes.io/component: filter}
  template:
    metadata:
      labels: {app.kubernetes.io/name: clamd, app.kubernetes.io/component: filter}
      annotations:
        cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: signatures,tmp
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: clamd}
      initContainers:
        # ClamAV's servers block addresses that download all signatures often. With those of the image, changes are enough.
        - name: signatures
          image: clamav
          command: [sh, -c, "cp /var/lib/clamav/*.c?d /signatures"]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: signatures, mountPath: /signatures}
      containers:
        - name: clamd
          image: clamav
          command: [clamd, --config-file=/config/clamd.conf]
          ports:
            - {name: clamd, containerPort: 3310}
          # While it loads new signatures, it has the old ones in memory too.
          resources:
            requests: {cpu: 250m, memory: 2Gi}
            limits: {memory: 4Gi}
          readinessProbe:
            tcpSocket: {port: clamd}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /config, readOnly: true}
            - {name: signatures, mountPath: /signatures}
            - {name: tmp, mountPath: /tmp}
        - name: freshclam
          image: clamav
          # As a daemon it exits when ClamAV's servers block the address. The pod would not be ready, and mail would be deferred.
          command:
            - sh
            - -c
            - |
              trap 'exit 0' TERM
              while true; do
                freshclam --stdout --config-file=/config/freshclam.conf
                sleep 7200 & wait
              done
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /config, readOnly: true}
            - {name: signatures, mountPath: /signatures}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: config
          configMap: {name: clamd}
        - name: signatures
          emptyDir: {}
        - name: tmp
          emptyDir: {}
