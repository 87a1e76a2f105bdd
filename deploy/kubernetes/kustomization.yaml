# A three-broker cluster. Use it as a base, and set the namespace, image and replicas in an overlay.
# The brokers start only once the overlay sets SKEIN_AUTH (see docs/deploy/gitops.md).
# For several clusters in one namespace, use the Helm chart.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - access.yaml
  - services.yaml
  - network.yaml
  - statefulset.yaml
