---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: felix-operator-uninstall
  namespace: "felix-system"
  labels:
    app.kubernetes.io/name: felix-operator
    app.kubernetes.io/instance: "felix"
    app.kubernetes.io/component: operator
    helm.sh/chart: felix-0.8.0
    app.kubernetes.io/part-of: felix
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    helm.sh/hook: post-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: felix-operator-uninstall
  namespace: "felix-system"
  labels:
    app.kubernetes.io/name: felix-operator
    app.kubernetes.io/instance: "felix"
    app.kubernetes.io/component: operator
    helm.sh/chart: felix-0.8.0
    app.kubernetes.io/part-of: felix
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    helm.sh/hook: post-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
rules:
  - apiGroups: [felix.dev]
    resources: [felixclusters, felixstreams]
    verbs: [list, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: felix-operator-uninstall
  namespace: "felix-system"
  labels:
    app.kubernetes.io/name: felix-operator
    app.kubernetes.io/instance: "felix"
    app.kubernetes.io/component: operator
    helm.sh/chart: felix-0.8.0
    app.kubernetes.io/part-of: felix
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    helm.sh/hook: post-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: felix-operator-uninstall
subjects:
  - kind: ServiceAccount
    name: felix-operator-uninstall
    namespace: "felix-system"
---
apiVersion: batch/v1
kind: Job
metadata:
  name: felix-operator-uninstall
  namespace: "felix-system"
  labels:
    app.kubernetes.io/name: felix-operator
    app.kubernetes.io/instance: "felix"
    app.kubernetes.io/component: operator
    helm.sh/chart: felix-0.8.0
    app.kubernetes.io/part-of: felix
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    helm.sh/hook: post-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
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
        app.kubernetes.io/name: felix-operator
        app.kubernetes.io/instance: "felix"
        app.kubernetes.io/component: operator
        helm.sh/chart: felix-0.8.0
        app.kubernetes.io/part-of: felix
        app.kubernetes.io/version: "0.8.0"
        app.kubernetes.io/managed-by: Helm
    spec:
      restartPolicy: Never
      serviceAccountName: felix-operator-uninstall
      automountServiceAccountToken: true
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: remove-finalizers
          image: "localhost/felix-operator:0.8.0"
          imagePullPolicy: IfNotPresent
          command:
            - /usr/local/bin/felix-operator
            - remove-finalizers
            - --watch-namespaces=felix-system
          resources:
            limits:
              cpu: 500m
              memory: 256Mi
            requests:
              cpu: 50m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
      nodeSelector:
        kubernetes.io/os: linux
