apiVersion: apps/v1
kind: Deployment
metadata:
  name: gateway
spec:
  replicas: 2
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {app.kubernetes.io/name: securanet, app.kubernetes.io/component: gateway}
  template:
    metadata:
      labels: {app.kubernetes.io/name: securanet, app.kubernetes.io/component: gateway}
      annotations:
        # A gateway joins anew at each start, so its emptyDir is no reason to keep a machine.
        cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: data
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: securanet, app.kubernetes.io/component: gateway}
      containers:
        - name: securanet
          ports:
            - {name: smtp, containerPort: 2525}
            - {name: submission, containerPort: 1587}
            - {name: submissions, containerPort: 1465}
            - {name: imap, containerPort: 1143}
            - {name: imaps, containerPort: 1993}
            - {name: pop3s, containerPort: 1995}
            - {name: https, containerPort: 1443}
            - {name: ldap, containerPort: 1389}
            - {name: ldaps, containerPort: 1636}
          # The limit is for 11,000 connections of 100 KiB, password checks of 19 MiB on 32 cores, and outbound mail.
          resources:
            requests: {cpu: 250m, memory: 512Mi}
            limits: {memory: 2048Mi}
          volumeMounts:
            - {name: tls, mountPath: /secrets/tls, readOnly: true}
      volumes:
        - name: config
          configMap: {name: gateway}
        - name: data
          emptyDir: {}
        - name: tls
          secret: {secretName: tls}
