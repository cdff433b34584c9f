{{- if .Values.rbac.create }}
{{- $root := . }}
{{- $subject := dict "name" (include "felix.serviceAccountName" .) "namespace" .Release.Namespace }}
{{- if include "felix.watchesAll" . }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "felix.clusterScopedName" . }}
  labels:
    {{- include "felix.labels" . | nindent 4 }}
rules:
  {{- include "felix.rules" . | nindent 2 }}
  # To tell a missing StorageClass from one that provides no volume. StorageClasses are cluster-scoped.
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [get]
  # The issuer and the public keys of ServiceAccount tokens. By default every ServiceAccount may read them anyway.
  - nonResourceURLs: [/.well-known/openid-configuration, /openid/v1/jwks]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "felix.clusterScopedName" . }}
  labels:
    {{- include "felix.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "felix.clusterScopedName" . }}
subjects:
  - kind: ServiceAccount
    name: {{ $subject.name }}
    namespace: {{ $subject.namespace | quote }}
{{- else }}
{{- range $namespace := splitList "\n" (include "felix.watchedNamespaces" .) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "felix.operatorName" $root }}
  namespace: {{ $namespace | quote }}
  labels:
    {{- include "felix.labels" $root | nindent 4 }}
rules:
  {{- include "felix.rules" $root | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "felix.operatorName" $root }}
  namespace: {{ $namespace | quote }}
  labels:
    {{- include "felix.labels" $root | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "felix.operatorName" $root }}
subjects:
  - kind: ServiceAccount
    name: {{ $subject.name }}
    namespace: {{ $subject.namespace | quote }}
{{- end }}
{{- end }}
{{- if include "felix.buffersRole" . }}
---
# One ConfigMap, with the largest UDP buffers that any FelixCluster requests. RBAC cannot limit create by name.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "felix.operatorName" . }}-udp-buffers
  namespace: {{ include "felix.tunerNamespace" . | quote }}
  labels:
    {{- include "felix.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [create]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [felix-udp-buffers]
    verbs: [get, list, watch, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "felix.operatorName" . }}-udp-buffers
  namespace: {{ include "felix.tunerNamespace" . | quote }}
  labels:
    {{- include "felix.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "felix.operatorName" . }}-udp-buffers
subjects:
  - kind: ServiceAccount
    name: {{ $subject.name }}
    namespace: {{ $subject.namespace | quote }}
{{- end }}
{{- if not (or (include "felix.watchesAll" .) (has .Release.Namespace (splitList "\n" (include "felix.watchedNamespaces" .)))) }}
---
# The operator's own namespace, if it is not watched. On shutdown the operator checks whether it is being deleted.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "felix.operatorName" . }}-own
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "felix.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "felix.operatorName" . }}-own
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "felix.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "felix.operatorName" . }}-own
subjects:
  - kind: ServiceAccount
    name: {{ $subject.name }}
    namespace: {{ $subject.namespace | quote }}
{{- end }}
---
# The Lease for leader election. RBAC cannot limit create by name.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "felix.operatorName" . }}-election
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "felix.labels" . | nindent 4 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ include "felix.operatorName" . }}]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "felix.operatorName" . }}-election
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "felix.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "felix.operatorName" . }}-election
subjects:
  - kind: ServiceAccount
    name: {{ $subject.name }}
    namespace: {{ $subject.namespace | quote }}
{{- end }}
