apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: mail
spec:
  secretName: tls-issued
  dnsNames: [SECURANET_HOSTNAME]
  # An ACME issuer needs the DNS-01 challenge, because the Service has no port 80.
  issuerRef: {kind: ClusterIssuer, name: letsencrypt}
