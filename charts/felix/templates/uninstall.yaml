{{- $wanted := ternary .Values.removeFinalizers (.Values.teams).clusters (kindIs "bool" .Values.removeFinalizers) }}
{{- if and .Values.rbac.create $wanted }}
{{- /*
A deletion that waits for the operator's finalizer would hang once the operator is gone. These hooks run after it has lost its
permissions, so it cannot add a finalizer again. They have only permissions that it had. A failed hook before the deletion would
also leave the release in the state uninstalling, in which Helm refuses upgrades.
*/}}
{{- $root := . }}
{{- $name := printf "%s-uninstall" (include "felix.operatorName" .) }}
{{- $all := include "felix.watchesAll" . }}
{{- $watched := include "felix.watchedNamespaces" . | splitList "\n" | compact }}
{{- $roles := list }}
{{- range $watched }}
{{- $roles = append $roles (dict "kind" "Role" "name" $name "namespace" . "resources" "felixclusters, felixstreams") }}
{{- end }}
{{- if or $all (.Values.teams).clusters }}
{{- $resources := ternary "felixstreams" "felixclusters, felixstreams" (empty $all) }}
{{- $roles = append $roles (dict "kind" "ClusterRole" "name" (print (include "felix.clusterScopedName" .) ":uninstall") "resources" $resources) }}
{{- end }}
{{- /* An account that somebody else manages outlives the release, and may hold the pull secrets. */}}
{{- $account := ternary $name .Values.serviceAccount.name .Values.serviceAccount.create }}
{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "felix.uninstallMetadata" (list . (dict "name" $name "namespace" .Release.Namespace)) | nindent 2 }}
{{- end }}
{{- range $roles }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ .kind }}
metadata:
  {{- include "felix.uninstallMetadata" (list $root .) | nindent 2 }}
rules:
  - apiGroups: [felix.dev]
    resources: [{{ .resources }}]
    verbs: [list, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ .kind }}Binding
metadata:
  {{- include "felix.uninstallMetadata" (list $root .) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ .kind }}
  name: {{ .name }}
subjects:
  - kind: ServiceAccount
    name: {{ $account }}
    namespace: {{ $root.Release.Namespace | quote }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "felix.uninstallMetadata" (list . (dict "name" $name "namespace" .Release.Namespace)) | nindent 2 }}
    helm.sh/hook-weight: "1"
spec:
  backoffLimit: 3
  # Helm waits this long if the image cannot be pulled.
  activeDeadlineSeconds: 90
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      # Those of the operator, so that the same policies let it reach the API server.
      labels:
        {{- include "felix.labels" . | nindent 8 }}
        {{- with include "felix.moreLabels" (list . .Values.operator.podLabels) }}
        {{- . | nindent 8 }}
        {{- end }}
      {{- with .Values.operator.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      restartPolicy: Never
      serviceAccountName: {{ $account }}
      automountServiceAccountToken: true
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "felix.podSecurityContext" . | nindent 8 }}
      containers:
        - name: remove-finalizers
          image: {{ include "felix.image" (list . "operator") | quote }}
          imagePullPolicy: {{ .Values.images.operator.pullPolicy }}
          command:
            - /usr/local/bin/felix-operator
            - remove-finalizers
            - --watch-namespaces={{ join "," $watched | default "all" }}
            {{- if (.Values.teams).clusters }}
            - --teams
            {{- end }}
          resources:
            {{- toYaml .Values.operator.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
      nodeSelector:
        {{- toYaml (merge (deepCopy .Values.operator.nodeSelector) (dict "kubernetes.io/os" "linux")) | nindent 8 }}
      {{- with .Values.operator.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
{{- end }}
