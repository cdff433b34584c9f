{{- if .Values.nodeTuner.enabled }}
{{- $namespace := include "felix.tunerNamespace" . }}
{{- if .Values.nodeTuner.createNamespace }}
apiVersion: v1
kind: Namespace
metadata:
  name: {{ $namespace | quote }}
  labels:
    {{- include "felix.tunerLabels" . | nindent 4 }}
    # Only this namespace is privileged, because the tuner writes the node's sysctls.
    pod-security.kubernetes.io/enforce: privileged
---
{{- end }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ include "felix.fullname" . }}-node-tuner
  namespace: {{ $namespace | quote }}
  labels:
    {{- include "felix.tunerLabels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "felix.tunerSelectorLabels" . | nindent 6 }}
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      # All pods may update at once: a short absence does no harm, and a tuner that cannot raise the limits is never
      # ready.
      maxUnavailable: 100%
  template:
    metadata:
      labels:
        {{- include "felix.tunerLabels" . | nindent 8 }}
    spec:
      # The tuner reads a mounted file and does not call the API server.
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- if not .Values.nodeTuner.netns }}
      hostNetwork: true
      {{- end }}
      terminationGracePeriodSeconds: 5
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: node-tuner
          image: {{ include "felix.image" (list . "operator") | quote }}
          imagePullPolicy: {{ .Values.images.operator.pullPolicy }}
          command:
            - /usr/local/bin/felix-operator
            - tune-node
            - --receive-file=/etc/felix/udp-buffers/receiveBytes
            - --send-file=/etc/felix/udp-buffers/sendBytes
            - --max-bytes={{ .Values.nodeTuner.maxBytes | int64 }}
            {{- if .Values.nodeTuner.netns }}
            - --netns=/run/felix/netns
            {{- end }}
          # If the limits cannot be raised, the pod is not ready, and its event says why.
          readinessProbe:
            exec:
              command:
                - /usr/local/bin/felix-operator
                - tune-node
                - --once
                - --receive-file=/etc/felix/udp-buffers/receiveBytes
                - --send-file=/etc/felix/udp-buffers/sendBytes
                - --max-bytes={{ .Values.nodeTuner.maxBytes | int64 }}
                {{- if .Values.nodeTuner.netns }}
                - --netns=/run/felix/netns
                {{- end }}
            initialDelaySeconds: 5
            periodSeconds: 30
            timeoutSeconds: 5
            failureThreshold: 1
          resources:
            {{- toYaml .Values.nodeTuner.resources | nindent 12 }}
          securityContext:
            privileged: true
            runAsUser: 0
            runAsGroup: 0
            readOnlyRootFilesystem: true
          volumeMounts:
            - name: udp-buffers
              mountPath: /etc/felix/udp-buffers
              readOnly: true
            {{- if .Values.nodeTuner.netns }}
            - name: netns
              mountPath: /run/felix/netns
              readOnly: true
            {{- end }}
      volumes:
        - name: udp-buffers
          configMap:
            name: felix-udp-buffers
            # The operator creates this ConfigMap when it starts.
            optional: true
        {{- with .Values.nodeTuner.netns }}
        - name: netns
          hostPath:
            path: {{ . | quote }}
        {{- end }}
      nodeSelector:
        {{- toYaml (merge (deepCopy .Values.nodeTuner.nodeSelector) (dict "kubernetes.io/os" "linux")) | nindent 8 }}
      {{- with .Values.nodeTuner.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeTuner.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
{{- end }}
