# Each store needs an address of its own: copy this for a second one. Add your provider's annotation for an internal load
# balancer, or loadBalancerSourceRanges, so that only your sites reach it.
apiVersion: v1
kind: Service
metadata:
  name: store-0
spec:
  type: LoadBalancer
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: securanet, app.kubernetes.io/component: store, apps.kubernetes.io/pod-index: "0"}
  ports:
    - {name: cluster, port: 2600, targetPort: cluster}
