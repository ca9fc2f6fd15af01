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
    - ports: [{port: https}, {port: ldap}, {port: ldaps}]
    - ports: [{port: cluster}]
      from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: securanet}
    - ports: [{port: probes}]
      from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: monitoring}
---
# Only the stores of the overlay three-clusters have this label. The other sites arrive through a load balancer, often with
# the address of one of this cluster's machines, so every address is allowed; nodes identify each other by certificates.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: other-sites
spec:
  podSelector:
    matchLabels: {securanet/load-balancer: "true"}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: cluster}]
---
# The pods of the components clamd and rspamd, which scan without a login.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: filters
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/component: filter}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: securanet, app.kubernetes.io/component: gateway}
