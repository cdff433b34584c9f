apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "felix.operatorName" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "felix.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.operator.replicas | int64 }}
  strategy:
    {{- /* Leader election needs permissions on Leases, which an account that somebody else manages may lack. */}}
    {{- $elects := or .Values.rbac.create (include "felix.hasReplicas" .) }}
    {{- $installed := lookup "apps/v1" "Deployment" .Release.Namespace (include "felix.operatorName" .) }}
    {{- if or (not $elects) (and $installed (not (contains "FELIX_OPERATOR_LEADER_ELECTION" (toJson $installed)))) }}
    # Without leader election, the old pod must be gone before the new one starts.
    type: Recreate
    {{- else }}
    # The old pod runs until the new one is ready. Leader election keeps them from reconciling at the same time.
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
    {{- end }}
  selector:
    matchLabels:
      {{- include "felix.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "felix.labels" . | nindent 8 }}
        {{- with include "felix.moreLabels" (list . .Values.operator.podLabels) }}
        {{- . | nindent 8 }}
        {{- end }}
      annotations:
        kubectl.kubernetes.io/default-container: operator
        {{- with .Values.operator.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "felix.serviceAccountName" . }}
      automountServiceAccountToken: true
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.operator.terminationGracePeriodSeconds | int64 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "felix.podSecurityContext" . | nindent 8 }}
      containers:
        - name: operator
          image: {{ include "felix.image" (list . "operator") | quote }}
          imagePullPolicy: {{ .Values.images.operator.pullPolicy }}
          command: [/usr/local/bin/felix-operator, run]
          env:
            - name: FELIX_OPERATOR_NAMESPACE
              valueFrom:
                fieldRef:
                  apiVersion: v1
                  fieldPath: metadata.namespace
            # The operator learns from it whether pods have IPv4 or IPv6 addresses.
            - name: FELIX_OPERATOR_POD_IP
              valueFrom:
                fieldRef:
                  apiVersion: v1
                  fieldPath: status.podIP
            {{- if $elects }}
            # Also with one replica: Kubernetes may start another pod while a lost node still runs the first one.
            - name: FELIX_OPERATOR_LEADER_ELECTION
              value: "true"
            - name: FELIX_OPERATOR_LEASE_NAME
              value: {{ include "felix.operatorName" . | quote }}
            - name: FELIX_OPERATOR_POD_NAME
              valueFrom:
                fieldRef:
                  apiVersion: v1
                  fieldPath: metadata.name
            {{- end }}
            - name: FELIX_OPERATOR_WATCH_NAMESPACES
              value: {{ ternary "all" (include "felix.watchedNamespaces" . | replace "\n" ",") (eq (include "felix.watchesAll" .) "true") | quote }}
            {{- with (.Values.teams).clusters }}
            - name: FELIX_OPERATOR_TEAM_CLUSTERS
              value: {{ join "," . | quote }}
            {{- end }}
            - name: FELIX_OPERATOR_BROKER_IMAGE
              value: {{ include "felix.image" (list . "broker") | quote }}
            - name: FELIX_OPERATOR_BENCH_IMAGE
              value: {{ include "felix.image" (list . "bench") | quote }}
            {{- if .Values.nodeTuner.enabled }}
            - name: FELIX_OPERATOR_UDP_BUFFERS_NAMESPACE
              value: {{ include "felix.tunerNamespace" . | quote }}
            - name: FELIX_OPERATOR_UDP_BUFFERS_MAX_BYTES
              value: {{ .Values.nodeTuner.maxBytes | int64 | quote }}
            {{- end }}
            - name: FELIX_OPERATOR_LOG_LEVEL
              value: {{ .Values.operator.logLevel | quote }}
            - name: FELIX_OPERATOR_LOG_FORMAT
              value: {{ .Values.operator.logFormat | quote }}
          ports:
            - name: metrics
              containerPort: 8080
              protocol: TCP
          livenessProbe:
            httpGet:
              path: /livez
              port: metrics
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: metrics
            periodSeconds: 2
          resources:
            {{- toYaml .Values.operator.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
      nodeSelector:
        {{- toYaml (merge (deepCopy .Values.operator.nodeSelector) (dict "kubernetes.io/os" "linux")) | nindent 8 }}
      tolerations:
        {{- $named := list }}
        {{- range .Values.operator.tolerations }}{{ $named = append $named .key }}{{ end }}
        {{- /* Kubernetes would leave the pod on a dead node for five minutes. These come first, because the first match counts. */}}
        {{- range $taint := list "node.kubernetes.io/not-ready" "node.kubernetes.io/unreachable" }}
        {{- if not (has $taint $named) }}
        - key: {{ $taint }}
          operator: Exists
          effect: NoExecute
          tolerationSeconds: 10
        {{- end }}
        {{- end }}
        {{- with .Values.operator.tolerations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.operator.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if include "felix.hasReplicas" . }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "felix.selectorLabels" . | nindent 14 }}
      {{- end }}
      {{- with .Values.operator.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
