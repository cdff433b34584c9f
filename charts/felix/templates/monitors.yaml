{{- $root := . }}
{{- if and .Values.monitoring.serviceMonitor.enabled (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/ServiceMonitor") }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "felix.operatorName" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "felix.labels" . | nindent 4 }}
    {{- with include "felix.moreLabels" (list . .Values.monitoring.serviceMonitor.labels) }}
    {{- . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "felix.selectorLabels" . | nindent 6 }}
  endpoints:
    - port: metrics
      interval: {{ .Values.monitoring.serviceMonitor.interval }}
      {{- with include "felix.scrapeSettings" .Values.monitoring.serviceMonitor }}
      {{- . | nindent 6 }}
      {{- end }}
      # The metrics of a cluster or a benchmark keep its namespace label, not the operator's.
      honorLabels: true
{{- end }}
{{- if and .Values.monitoring.podMonitor.enabled (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PodMonitor") }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "felix.fullname" . }}-brokers
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "felix.labels" . | nindent 4 }}
    {{- with include "felix.moreLabels" (list . .Values.monitoring.podMonitor.labels) }}
    {{- . | nindent 4 }}
    {{- end }}
spec:
  namespaceSelector:
    {{- if include "felix.watchesAll" . }}
    any: true
    {{- else }}
    matchNames:
      {{- range splitList "\n" (include "felix.watchedNamespaces" $root) }}
      - {{ . | quote }}
      {{- end }}
    {{- end }}
  selector:
    matchLabels:
      app.kubernetes.io/name: felix
    matchExpressions:
      - key: app.kubernetes.io/component
        operator: In
        values: [broker, benchmark]
  podMetricsEndpoints:
    - port: metrics
      interval: {{ .Values.monitoring.podMonitor.interval }}
      {{- with include "felix.scrapeSettings" .Values.monitoring.podMonitor }}
      {{- . | nindent 6 }}
      {{- end }}
{{- end }}
{{- if and .Values.monitoring.prometheusRule.enabled (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PrometheusRule") }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "felix.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "felix.labels" . | nindent 4 }}
    {{- with include "felix.moreLabels" (list . .Values.monitoring.prometheusRule.labels) }}
    {{- . | nindent 4 }}
    {{- end }}
spec:
  {{- $operator := printf "felix_operator_leader{namespace=%q,service=\"%s-metrics\"}" .Release.Namespace (include "felix.operatorName" .) }}
  {{- $runbook := .Values.monitoring.prometheusRule.runbookUrl | default "docs/src/alerts.md" }}
  {{- .Files.Get "alerts.yaml" | replace "felix_operator_leader" $operator | replace "docs/src/alerts.md" $runbook | trim | nindent 2 }}
{{- end }}
