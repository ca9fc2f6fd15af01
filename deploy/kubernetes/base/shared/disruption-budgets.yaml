apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: stores
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: securanet, app.kubernetes.io/component: store}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: gateways
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: securanet, app.kubernetes.io/component: gateway}
