apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: securanet
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: securanet}
  # The alerts expect the job `securanet`.
  jobLabel: app.kubernetes.io/name
  podMetricsEndpoints:
    - port: probes
      # The alerts need a sample at least every minute.
      interval: 30s
      relabelings:
        # The default, the pod's address, changes with each restart.
        - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
        - {sourceLabels: [__meta_kubernetes_pod_label_securanet_site], targetLabel: site}
