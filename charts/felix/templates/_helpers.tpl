{{/* Names, labels, images and rules that several templates share. */}}

{{/* Prefix of object names: the release's name, with the chart's added unless it is in there. Short enough for suffixes. */}}
{{- define "felix.fullname" -}}
{{- $name := default .Chart.Name .Values.nameOverride -}}
{{- $full := ternary .Release.Name (printf "%s-%s" .Release.Name $name) (contains $name .Release.Name) -}}
{{- default $full .Values.fullnameOverride | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{/* The prefix with "-operator", unless the release is named so. */}}
{{- define "felix.operatorName" -}}
{{- printf "%s-operator" (include "felix.fullname" . | trimSuffix "-operator") -}}
{{- end -}}

{{/* Name of cluster-scoped objects: the release's namespace is part of it, so that two releases never collide. */}}
{{- define "felix.clusterScopedName" -}}
{{- printf "felix:%s:%s" .Release.Namespace (include "felix.operatorName" .) -}}
{{- end -}}

{{- define "felix.serviceAccountName" -}}
{{- if .Values.serviceAccount.create -}}
{{- default (include "felix.operatorName" .) .Values.serviceAccount.name -}}
{{- else -}}
{{- required "serviceAccount.name must name an existing account when serviceAccount.create is false" .Values.serviceAccount.name -}}
{{- end -}}
{{- end -}}

{{- define "felix.selectorLabels" -}}
app.kubernetes.io/name: felix-operator
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/component: operator
{{- end -}}

{{- define "felix.commonLabels" -}}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name (.Chart.Version | replace "+" "_") }}
app.kubernetes.io/part-of: felix
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Additional labels of one object, without the keys of commonLabels: call with (list . labels). */}}
{{- define "felix.moreLabels" -}}
{{- $common := (index . 0).Values.commonLabels -}}
{{- $more := dict -}}
{{- range $key, $value := index . 1 }}{{ if not (hasKey $common $key) }}{{ $_ := set $more $key $value }}{{ end }}{{ end -}}
{{- with $more }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{- define "felix.labels" -}}
{{ include "felix.selectorLabels" . }}
{{ include "felix.commonLabels" . }}
{{- end -}}

{{/* The scrape settings of a monitor, in the Prometheus operator's format: call with the values of the monitor. */}}
{{- define "felix.scrapeSettings" -}}
{{- $set := dict -}}
{{- range $key := list "scrapeTimeout" "relabelings" "metricRelabelings" -}}
{{- with get $ $key }}{{ $_ := set $set $key . }}{{ end -}}
{{- end -}}
{{- with $set }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{- define "felix.tunerSelectorLabels" -}}
app.kubernetes.io/name: felix-node-tuner
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/component: node-tuner
{{- end -}}

{{- define "felix.tunerLabels" -}}
{{ include "felix.tunerSelectorLabels" . }}
{{ include "felix.commonLabels" . }}
{{- end -}}

{{/* The node tuner's namespace. A long name is truncated, and a hash keeps it unique. */}}
{{- define "felix.tunerNamespace" -}}
{{- $made := printf "%s-%s-node-tuner" .Release.Namespace (include "felix.fullname" .) -}}
{{- if gt (len $made) 63 -}}
{{- $made = printf "%s-%s" ($made | trunc 54 | trimSuffix "-") ($made | sha256sum | trunc 8) -}}
{{- end -}}
{{- default $made .Values.nodeTuner.namespace -}}
{{- end -}}

{{/*
Reference of one image: call with (list . "operator"). People copy registries from a browser, with https:// and capitals; an image's name
has neither.
*/}}
{{- define "felix.image" -}}
{{- $root := index . 0 -}}
{{- $image := index $root.Values.images (index . 1) -}}
{{- $registry := ternary "" (printf "%s/" (trimSuffix "/" (trim $root.Values.imageRegistry))) (empty $root.Values.imageRegistry) -}}
{{- $name := regexReplaceAllLiteral "^[a-z]+://" (printf "%s%s" $registry (trim $image.repository) | lower) "" -}}
{{- if $image.digest -}}
{{- printf "%s@%s" $name $image.digest -}}
{{- else -}}
{{- printf "%s:%s" $name (default $root.Chart.AppVersion $image.tag) -}}
{{- end -}}
{{- end -}}

{{/* "true" when every namespace is watched. */}}
{{- define "felix.watchesAll" -}}
{{- if kindIs "string" .Values.watchNamespaces -}}true{{- end -}}
{{- end -}}

{{/* The watched namespaces, one a line; nothing when all are. */}}
{{- define "felix.watchedNamespaces" -}}
{{- if not (include "felix.watchesAll" .) -}}
{{- join "\n" (default (list .Release.Namespace) .Values.watchNamespaces | uniq | sortAlpha) -}}
{{- end -}}
{{- end -}}

{{/*
"true" where the operator needs a Role of its own to keep the largest UDP buffers for the node tuner, because no other one
covers the tuner's namespace.
*/}}
{{- define "felix.buffersRole" -}}
{{- $watched := has (include "felix.tunerNamespace" .) (splitList "\n" (include "felix.watchedNamespaces" .)) -}}
{{- if and .Values.nodeTuner.enabled (not (or (include "felix.watchesAll" .) $watched)) -}}true{{- end -}}
{{- end -}}

{{/* "true" if the operator has standby replicas. */}}
{{- define "felix.hasReplicas" -}}
{{- if gt (.Values.operator.replicas | int64) 1 -}}true{{- end -}}
{{- end -}}

{{/* The security context of the operator's pod. */}}
{{- define "felix.podSecurityContext" -}}
{{- if kindIs "map" .Values.operator.podSecurityContext -}}
{{- $context := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- range $key, $value := .Values.operator.podSecurityContext }}{{ $_ := set $context $key $value }}{{ end -}}
{{- toYaml $context -}}
{{- else -}}
runAsNonRoot: true
runAsUser: 65532
runAsGroup: 65532
fsGroup: 65532
seccompProfile:
  type: RuntimeDefault
{{- end -}}
{{- end -}}

{{/* The metadata of a hook that runs after an uninstall: call with (list . (dict "name" NAME "namespace" NAMESPACE)). */}}
{{- define "felix.uninstallMetadata" -}}
name: {{ (index . 1).name }}
{{- with (index . 1).namespace }}
namespace: {{ . | quote }}
{{- end }}
labels:
  {{- include "felix.labels" (index . 0) | nindent 2 }}
annotations:
  helm.sh/hook: post-delete
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end -}}
