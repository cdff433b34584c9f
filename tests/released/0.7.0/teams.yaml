# Lets teams use the FelixCluster demo, and adds Felix's resources to the roles view, edit and admin. For another cluster,
# replace each "demo". Then run: kubectl rollout restart deployment/felix-operator --namespace felix
apiVersion: v1
kind: ConfigMap
metadata:
  name: felix-operator-teams
  namespace: "felix"
  labels:
    app.kubernetes.io/part-of: felix
data:
  # Separated by commas. The ClusterRole below must name the ConfigMap CLUSTER-ca of each.
  CLUSTERS: "demo"
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: felix:felix:felix-operator:teams
  labels:
    app.kubernetes.io/name: felix-operator
    app.kubernetes.io/instance: "felix"
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: felix
    app.kubernetes.io/version: "0.7.0"
rules:
  # The teams' FelixStreams. They are patched only for the finalizer.
  - apiGroups: [felix.dev]
    resources: [felixstreams]
    verbs: [get, list, watch, patch]
  - apiGroups: [felix.dev]
    resources: [felixstreams/status]
    verbs: [get, patch]
  # Their labels say which namespaces are teams.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get, list, watch]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  # Each team's copy of the CA bundle. The operator creates it by server-side apply, which RBAC can limit by name.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames:
      - "demo-ca"
    verbs: [get, create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: felix:felix:felix-operator:teams
  labels:
    app.kubernetes.io/name: felix-operator
    app.kubernetes.io/instance: "felix"
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: felix
    app.kubernetes.io/version: "0.7.0"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: felix:felix:felix-operator:teams
subjects:
  - kind: ServiceAccount
    name: felix-operator
    namespace: "felix"
---
# An aggregated role: whoever may edit a namespace through Kubernetes' own roles may do the same with Felix's resources.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: felix:felix:felix-operator:edit
  labels:
    app.kubernetes.io/name: felix-operator
    app.kubernetes.io/instance: "felix"
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: felix
    app.kubernetes.io/version: "0.7.0"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [felix.dev]
    resources: [felixclusters, felixclusters/scale, felixstreams, felixbenchmarks]
    verbs: ["create","delete","deletecollection","patch","update"]
---
# An aggregated role: whoever may view a namespace through Kubernetes' own roles may do the same with Felix's resources.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: felix:felix:felix-operator:view
  labels:
    app.kubernetes.io/name: felix-operator
    app.kubernetes.io/instance: "felix"
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: felix
    app.kubernetes.io/version: "0.7.0"
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [felix.dev]
    resources: [felixclusters, felixclusters/scale, felixstreams, felixbenchmarks]
    verbs: ["get","list","watch"]
