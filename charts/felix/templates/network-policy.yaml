{{- if kindIs "map" .Values.operator.networkPolicy }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "felix.operatorName" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "felix.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "felix.selectorLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  {{- $scrapers := .Values.operator.networkPolicy.metrics }}
  {{- /* An empty list gives no rule, because a rule without peers admits everybody. */}}
  {{- if or $scrapers (not (kindIs "slice" $scrapers)) }}
  ingress:
    - ports:
        - protocol: TCP
          port: 8080
      {{- with $scrapers }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
  {{- end }}
{{- end }}
