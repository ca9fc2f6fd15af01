apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: securanet
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: securanet}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: smtp}, {port: submission}, {port: submissions}, {port: imap}, {port: imaps}, {port: pop3s}]
    - ports: [{port: cluster}]
      from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: securanet}
        # - ipBlock: {cidr: 192.0.2.0/24}
    - ports: [{port: probes}]
      from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: monitoring}
