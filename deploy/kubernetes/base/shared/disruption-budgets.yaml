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
  # Without a majority of the stores no gateway is ready; that must not block a drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app.kubernetes.io/name: securanet, app.kubernetes.io/component: gateway}
