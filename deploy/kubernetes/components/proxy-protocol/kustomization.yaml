# For a load balancer that sends the PROXY protocol. Turn that on with your provider's annotation on the Service `mail`.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
configMapGenerator:
  - name: settings
    behavior: merge
    literals:
      # Replace it by the load balancer's addresses, and no others: they can claim any client address.
      - SECURANET_PROXY_NETWORKS=192.0.2.0/24
