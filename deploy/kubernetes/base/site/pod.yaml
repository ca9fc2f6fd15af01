# What stores and gateways have in common. Kind and name are those of the patch's targets.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: all
spec:
  minReadySeconds: 5
  template:
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 90
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: securanet
          image: securanet
          envFrom:
            - configMapRef: {name: settings}
          env:
            - name: SECURANET_NODE
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: SECURANET_SITE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['securanet/site']"}
          ports:
            - {name: probes, containerPort: 8026}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          # Not /startedz: a restart does not help a node that replays its log or waits for others.
          startupProbe:
            httpGet: {path: /livez, port: probes}
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /livez, port: probes}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: probes}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          volumeMounts:
            - {name: config, mountPath: /etc/securanet, readOnly: true}
            - {name: data, mountPath: /var/lib/securanet}
            - {name: gateway-enrolment, mountPath: /secrets/gateway, readOnly: true}
      volumes:
        - name: gateway-enrolment
          secret: {secretName: gateway-enrolment}
