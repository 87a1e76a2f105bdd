# A three-broker cluster. Use it as a base, and set the namespace, image and replicas in an overlay.
# For several clusters in one namespace, use the Helm chart.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - access.yaml
  - services.yaml
  - network.yaml
  - statefulset.yaml
