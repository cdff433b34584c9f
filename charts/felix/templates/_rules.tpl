{{/*
What the operator may do in a namespace that it watches. Written by hand from what it calls: no wildcard, no pods/exec,
no pods/log, no escalate, no bind. A Role that the operator creates (for brokers, for a benchmark's Job) can hold only
permissions that are listed here.
*/}}
{{- define "felix.rules" -}}
# Felix's own resources. They are patched only for metadata such as the finalizer; the spec belongs to the user.
- apiGroups: [felix.dev]
  resources: [felixclusters, felixstreams, felixbenchmarks]
  verbs: [get, list, watch, patch]
# A benchmark has a stream of its own, and a scheduled one has its runs.
- apiGroups: [felix.dev]
  resources: [felixstreams, felixbenchmarks]
  verbs: [create, delete]
- apiGroups: [felix.dev]
  resources: [felixclusters/status, felixstreams/status, felixbenchmarks/status]
  verbs: [get, patch]
# Needed to set owner references where that permission is enforced.
- apiGroups: [felix.dev]
  resources: [felixclusters/finalizers, felixstreams/finalizers, felixbenchmarks/finalizers]
  verbs: [update]
# The objects of a cluster. Secrets hold its CA key, its certificate and its admin token.
- apiGroups: [""]
  resources: [configmaps, secrets, services, serviceaccounts]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [apps]
  resources: [statefulsets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, patch, delete]
# Needed only for FelixClusters with spec.networkPolicy.
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [get, list, watch, create, patch, delete]
# Needed only for FelixClusters with spec.backup.
- apiGroups: [batch]
  resources: [cronjobs]
  verbs: [get, create, patch, delete]
- apiGroups: [batch]
  resources: [jobs]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [rbac.authorization.k8s.io]
  resources: [roles, rolebindings]
  verbs: [get, list, watch, create, patch, delete]
# The StatefulSet creates the claims. The operator expands them, and deletes them only if the FelixCluster or a mark says so.
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [get, list, watch, patch, delete]
# A rolling restart deletes pods one at a time. The operator creates pods only in dry runs, to see whether a policy refuses them.
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch, create, delete]
# A full quota refuses such a dry run, although the old pod will free its share.
- apiGroups: [""]
  resources: [resourcequotas]
  verbs: [list]
# To detect that the namespace is being deleted.
- apiGroups: [""]
  resources: [namespaces]
  verbs: [get]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
# Events explain why a claim has no volume, or a StatefulSet no pod.
- apiGroups: [""]
  resources: [events]
  verbs: [list]
{{- end -}}
