{{- if .Values.rbac.create }}
{{- $root := . }}
{{- range $namespace, $clusters := .Values.rbac.caNamespaces }}
---
# Copies of the CA bundles of FelixClusters. RBAC cannot limit create by name.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "felix.clusterScopedName" $root }}-ca
  namespace: {{ $namespace | quote }}
  labels:
    {{- include "felix.labels" $root | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [create]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames:
      {{- range $clusters }}
      - {{ printf "%s-ca" . | quote }}
      {{- end }}
    verbs: [get, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "felix.clusterScopedName" $root }}-ca
  namespace: {{ $namespace | quote }}
  labels:
    {{- include "felix.labels" $root | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "felix.clusterScopedName" $root }}-ca
subjects:
  - kind: ServiceAccount
    name: {{ include "felix.serviceAccountName" $root }}
    namespace: {{ $root.Release.Namespace | quote }}
{{- end }}
{{- end }}
