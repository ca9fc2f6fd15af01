apiVersion: v1
kind: Service
metadata:
  name: stores
spec:
  clusterIP: None
  # Stores become ready only after they have reached each other.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: securanet, app.kubernetes.io/component: store}
  ports:
    - {name: cluster, port: 2600, targetPort: cluster}
---
apiVersion: v1
kind: Service
metadata:
  name: mail
spec:
  type: LoadBalancer
  # Preserves client addresses, on which relay grants and limits depend.
  externalTrafficPolicy: Local
  ipFamilyPolicy: PreferDualStack
  selector: {app.kubernetes.io/name: securanet, app.kubernetes.io/component: gateway}
  ports:
    - {name: smtp, port: 25, targetPort: smtp}
    - {name: submission, port: 587, targetPort: submission}
    - {name: submissions, port: 465, targetPort: submissions}
    - {name: imap, port: 143, targetPort: imap}
    - {name: imaps, port: 993, targetPort: imaps}
    - {name: pop3s, port: 995, targetPort: pop3s}
    - {name: https, port: 443, targetPort: https}
    - {name: ldap, port: 389, targetPort: ldap}
    - {name: ldaps, port: 636, targetPort: ldaps}
