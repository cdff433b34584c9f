{{- if and .Values.rbac.create (.Values.teams).clusters }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "felix.clusterScopedName" . }}:teams
  labels:
    {{- include "felix.labels" . | nindent 4 }}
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
      {{- range .Values.teams.clusters }}
      - {{ printf "%s-ca" . | quote }}
      {{- end }}
    verbs: [get, create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "felix.clusterScopedName" . }}:teams
  labels:
    {{- include "felix.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "felix.clusterScopedName" . }}:teams
subjects:
  - kind: ServiceAccount
    name: {{ include "felix.serviceAccountName" . }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
