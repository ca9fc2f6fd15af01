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
          # The limit is for 10,000 connections of 100 KiB, password checks of 19 MiB on 32 cores, and outbound mail.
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
