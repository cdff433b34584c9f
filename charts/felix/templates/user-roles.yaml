{{- if and .Values.rbac.create (or .Values.crds.enabled (.Values.teams).clusters) }}
{{- range $role, $verbs := dict "view" (list "get" "list" "watch") "edit" (list "create" "delete" "deletecollection" "patch" "update") }}
---
# An aggregated role: whoever may {{ $role }} a namespace through Kubernetes' own roles may do the same with Felix's resources.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "felix.clusterScopedName" $ }}:{{ $role }}
  labels:
    {{- include "felix.labels" $ | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-{{ $role }}: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [felix.dev]
    resources: [felixclusters, felixclusters/scale, felixstreams, felixbenchmarks]
    verbs: {{ toJson $verbs }}
{{- end }}
{{- end }}
