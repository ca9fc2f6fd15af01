apiVersion: v1
kind: Namespace
metadata:
  name: securanet
  labels:
    pod-security.kubernetes.io/enforce: restricted
