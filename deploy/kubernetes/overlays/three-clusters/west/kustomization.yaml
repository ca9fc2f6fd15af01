# The Kubernetes cluster of the site west. Your settings must have STORE_DOMAIN and SECURANET_INITIAL_STORES.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: securanet
resources: [../../../base/shared, ../../../sites/west]
components: [../../../components/several-sites, ../store-address]
