---
# Source: felix/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: felix-operator
  namespace: "felix-system"
  labels:
    app.kubernetes.io/name: felix-operator
    app.kubernetes.io/instance: "felix"
    app.kubernetes.io/component: operator
    helm.sh/chart: felix-0.8.0
    app.kubernetes.io/part-of: felix
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
# The pod mounts its token explicitly.
automountServiceAccountToken: false
---
# Source: felix/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: felix-operator
  namespace: "felix-system"
  labels:
    app.kubernetes.io/name: felix-operator
    app.kubernetes.io/instance: "felix"
    app.kubernetes.io/component: operator
    helm.sh/chart: felix-0.8.0
    app.kubernetes.io/part-of: felix
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
rules:
  # Felix's own resources. They are patched only for metadata such as the finalizer; the spec belongs to the user.
  - apiGroups: [felix.dev]
    resources: [felixclusters, felixstreams, felixbenchmarks]
    verbs: [get, list, watch, patch]
  # A benchmark has a stream of its own, and a scheduled one has its runs.
  - apiGroups: [felix.dev]
    resources: [felixstreams, felixbenchmarks]
    verbs: [create, delete]
  - apiGroups: [felix.dev]
    resources: [felixclusters/status, felixstreams/status, felixbenchmarks/status]
    verbs: [get, patch]
  # Needed to set owner references where that permission is enforced.
  - apiGroups: [felix.dev]
    resources: [felixclusters/finalizers, felixstreams/finalizers, felixbenchmarks/finalizers]
    verbs: [update]
  # The objects of a cluster. Secrets hold its CA key, its certificate and its admin token.
  - apiGroups: [""]
    resources: [configmaps, secrets, services, serviceaccounts]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  # Needed only for FelixClusters with spec.networkPolicy.
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, list, watch, create, patch, delete]
  # Needed only for FelixClusters with spec.backup.
  - apiGroups: [batch]
    resources: [cronjobs]
    verbs: [get, create, patch, delete]
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [rbac.authorization.k8s.io]
    resources: [roles, rolebindings]
    verbs: [get, list, watch, create, patch, delete]
  # The StatefulSet creates the claims. The operator expands them, and deletes them only if the FelixCluster or a mark says so.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, patch, delete]
  # A rolling restart deletes pods one at a time. The operator creates pods only in dry runs, to see whether a policy refuses them.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, create, delete]
  # A full quota refuses such a dry run, although the old pod will free its share.
  - apiGroups: [""]
    resources: [resourcequotas]
    verbs: [list]
  # To detect that the namespace is being deleted.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  # Events explain why a claim has no volume, or a StatefulSet no pod.
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
---
# Source: felix/templates/rbac.yaml
# The Lease for leader election. RBAC cannot limit create by name.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: felix-operator-election
  namespace: "felix-system"
  labels:
    app.kubernetes.io/name: felix-operator
    app.kubernetes.io/instance: "felix"
    app.kubernetes.io/component: operator
    helm.sh/chart: felix-0.8.0
    app.kubernetes.io/part-of: felix
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [felix-operator]
    verbs: [get, update]
---
# Source: felix/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: felix-operator
  namespace: "felix-system"
  labels:
    app.kubernetes.io/name: felix-operator
    app.kubernetes.io/instance: "felix"
    app.kubernetes.io/component: operator
    helm.sh/chart: felix-0.8.0
    app.kubernetes.io/part-of: felix
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: felix-operator
subjects:
  - kind: ServiceAccount
    name: felix-operator
    namespace: "felix-system"
---
# Source: felix/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: felix-operator-election
  namespace: "felix-system"
  labels:
    app.kubernetes.io/name: felix-operator
    app.kubernetes.io/instance: "felix"
    app.kubernetes.io/component: operator
    helm.sh/chart: felix-0.8.0
    app.kubernetes.io/part-of: felix
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: felix-operator-election
subjects:
  - kind: ServiceAccount
    name: felix-operator
    namespace: "felix-system"
---
# Source: felix/templates/service.yaml
# Metrics of the operator and of finished benchmarks.
apiVersion: v1
kind: Service
metadata:
  name: felix-operator-metrics
  namespace: "felix-system"
  labels:
    app.kubernetes.io/name: felix-operator
    app.kubernetes.io/instance: "felix"
    app.kubernetes.io/component: operator
    helm.sh/chart: felix-0.8.0
    app.kubernetes.io/part-of: felix
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: felix-operator
    app.kubernetes.io/instance: "felix"
    app.kubernetes.io/component: operator
  ports:
    - name: metrics
      port: 8080
      targetPort: metrics
      protocol: TCP
---
# Source: felix/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: felix-operator
  namespace: "felix-system"
  labels:
    app.kubernetes.io/name: felix-operator
    app.kubernetes.io/instance: "felix"
    app.kubernetes.io/component: operator
    helm.sh/chart: felix-0.8.0
    app.kubernetes.io/part-of: felix
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
spec:
  replicas: 1
  strategy:
    # The old pod runs until the new one is ready. Leader election keeps them from reconciling at the same time.
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  selector:
    matchLabels:
      app.kubernetes.io/name: felix-operator
      app.kubernetes.io/instance: "felix"
      app.kubernetes.io/component: operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: felix-operator
        app.kubernetes.io/instance: "felix"
        app.kubernetes.io/component: operator
        helm.sh/chart: felix-0.8.0
        app.kubernetes.io/part-of: felix
        app.kubernetes.io/version: "0.8.0"
        app.kubernetes.io/managed-by: Helm
      annotations:
        kubectl.kubernetes.io/default-container: operator
    spec:
      serviceAccountName: felix-operator
      automountServiceAccountToken: true
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: "localhost/felix-operator:0.8.0"
          imagePullPolicy: IfNotPresent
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
            # Also with one replica: Kubernetes may start another pod while a lost node still runs the first one.
            - name: FELIX_OPERATOR_LEADER_ELECTION
              value: "true"
            - name: FELIX_OPERATOR_LEASE_NAME
              value: "felix-operator"
            - name: FELIX_OPERATOR_POD_NAME
              valueFrom:
                fieldRef:
                  apiVersion: v1
                  fieldPath: metadata.name
            - name: FELIX_OPERATOR_WATCH_NAMESPACES
              value: "felix-system"
            - name: FELIX_OPERATOR_BROKER_IMAGE
              value: "localhost/felix-broker:0.8.0"
            - name: FELIX_OPERATOR_BENCH_IMAGE
              value: "localhost/felix-bench:0.8.0"
            - name: FELIX_OPERATOR_LOG_LEVEL
              value: "info"
            - name: FELIX_OPERATOR_LOG_FORMAT
              value: "json"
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
      tolerations:
        - key: node.kubernetes.io/not-ready
          operator: Exists
          effect: NoExecute
          tolerationSeconds: 10
        - key: node.kubernetes.io/unreachable
          operator: Exists
          effect: NoExecute
          tolerationSeconds: 10
