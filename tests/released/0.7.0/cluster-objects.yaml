# What the operator of version 0.7.0 made for the smallest FelixCluster.
- apiVersion: v1
  data:
    ca.crt: Q0EgY2VydGlmaWNhdGUKb2xkZXIgQ0EgY2VydGlmaWNhdGUK
    tls.crt: Q0EgY2VydGlmaWNhdGUK
    tls.key: Q0Ega2V5Cg==
  kind: Secret
  metadata:
    annotations:
      felix.dev/applied-hash: 95d278126fde9b1402fcea124672b0c5
    labels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/managed-by: felix-operator
      app.kubernetes.io/name: felix
      felix.dev/cluster: demo
      felix.dev/cluster-id: 1d7e6f6c-0000-4000-8000-000000000001
    name: demo-ca
    namespace: ns
  type: kubernetes.io/tls
- apiVersion: v1
  data:
    ca.crt: "CA certificate\nolder CA certificate\n"
  kind: ConfigMap
  metadata:
    annotations:
      felix.dev/applied-hash: b9deaa032987248ebe2e7c1047a5197e
    labels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/instance: demo
      app.kubernetes.io/managed-by: felix-operator
      app.kubernetes.io/name: felix
      felix.dev/cluster: demo
    name: demo-ca
    namespace: ns
    ownerReferences:
      - apiVersion: felix.dev/v1alpha1
        blockOwnerDeletion: true
        controller: true
        kind: FelixCluster
        name: demo
        uid: 1d7e6f6c-0000-4000-8000-000000000001
- apiVersion: v1
  data:
    ca.crt: Q0EgY2VydGlmaWNhdGUKb2xkZXIgQ0EgY2VydGlmaWNhdGUK
    tls.crt: c2VydmVyIGNlcnRpZmljYXRlCg==
    tls.key: c2VydmVyIGtleQo=
  kind: Secret
  metadata:
    annotations:
      felix.dev/applied-hash: c03a10b5b04dbea5ade01bc13d83685b
    labels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/instance: demo
      app.kubernetes.io/managed-by: felix-operator
      app.kubernetes.io/name: felix
      felix.dev/cluster: demo
    name: demo-tls
    namespace: ns
    ownerReferences:
      - apiVersion: felix.dev/v1alpha1
        blockOwnerDeletion: true
        controller: true
        kind: FelixCluster
        name: demo
        uid: 1d7e6f6c-0000-4000-8000-000000000001
  type: kubernetes.io/tls
- apiVersion: v1
  data:
    token: dG9rZW4=
  kind: Secret
  metadata:
    annotations:
      felix.dev/applied-hash: db7f44188874aa1bd40e8d0b475b47c4
    labels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/instance: demo
      app.kubernetes.io/managed-by: felix-operator
      app.kubernetes.io/name: felix
      felix.dev/cluster: demo
    name: demo-admin-token
    namespace: ns
    ownerReferences:
      - apiVersion: felix.dev/v1alpha1
        blockOwnerDeletion: true
        controller: true
        kind: FelixCluster
        name: demo
        uid: 1d7e6f6c-0000-4000-8000-000000000001
  type: Opaque
- apiVersion: v1
  automountServiceAccountToken: false
  kind: ServiceAccount
  metadata:
    annotations:
      felix.dev/applied-hash: dff63eb5ec21b9bb64767a2394820ad0
    labels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/instance: demo
      app.kubernetes.io/managed-by: felix-operator
      app.kubernetes.io/name: felix
      felix.dev/cluster: demo
    name: demo-broker
    namespace: ns
    ownerReferences:
      - apiVersion: felix.dev/v1alpha1
        blockOwnerDeletion: true
        controller: true
        kind: FelixCluster
        name: demo
        uid: 1d7e6f6c-0000-4000-8000-000000000001
- apiVersion: rbac.authorization.k8s.io/v1
  kind: Role
  metadata:
    annotations:
      felix.dev/applied-hash: b004344e865c80a39e56fc2c51a66dbf
    labels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/instance: demo
      app.kubernetes.io/managed-by: felix-operator
      app.kubernetes.io/name: felix
      felix.dev/cluster: demo
    name: demo-broker
    namespace: ns
    ownerReferences:
      - apiVersion: felix.dev/v1alpha1
        blockOwnerDeletion: true
        controller: true
        kind: FelixCluster
        name: demo
        uid: 1d7e6f6c-0000-4000-8000-000000000001
  rules: []
- apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  metadata:
    annotations:
      felix.dev/applied-hash: f2b7d8b86e8f86232fc5561057efd2f6
    labels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/instance: demo
      app.kubernetes.io/managed-by: felix-operator
      app.kubernetes.io/name: felix
      felix.dev/cluster: demo
    name: demo-broker
    namespace: ns
    ownerReferences:
      - apiVersion: felix.dev/v1alpha1
        blockOwnerDeletion: true
        controller: true
        kind: FelixCluster
        name: demo
        uid: 1d7e6f6c-0000-4000-8000-000000000001
  roleRef:
    apiGroup: rbac.authorization.k8s.io
    kind: Role
    name: demo-broker
  subjects:
    - kind: ServiceAccount
      name: demo-broker
      namespace: ns
- apiVersion: v1
  data:
    config.yaml: "admin_bind: \"0.0.0.0:8443\"\nadmin_token_file: \"/etc/felix/admin/token\"\ncluster_id: \"1d7e6f6c-0000-4000-8000-000000000001\"\ndata_dir: \"/var/lib/felix\"\nlog_format: \"json\"\nlog_level: \"info\"\nmax_connections: 10000\nmax_record_bytes: 1048576\nmetrics_bind: \"0.0.0.0:8080\"\nquic_bind: \"0.0.0.0:5000\"\nshutdown_drain_timeout_ms: 20000\ntls_cert: \"/etc/felix/tls/tls.crt\"\ntls_key: \"/etc/felix/tls/tls.key\"\nudp_recv_buffer: 8388608\nudp_send_buffer: 8388608\n"
  kind: ConfigMap
  metadata:
    annotations:
      felix.dev/applied-hash: f9050e2a1ad0adfcec533e62df2fad48
    labels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/instance: demo
      app.kubernetes.io/managed-by: felix-operator
      app.kubernetes.io/name: felix
      felix.dev/cluster: demo
    name: demo-config
    namespace: ns
    ownerReferences:
      - apiVersion: felix.dev/v1alpha1
        blockOwnerDeletion: true
        controller: true
        kind: FelixCluster
        name: demo
        uid: 1d7e6f6c-0000-4000-8000-000000000001
- apiVersion: v1
  kind: Service
  metadata:
    annotations:
      felix.dev/applied-hash: d1b19da7600f58a9ba1a91a92e6019d1
    labels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/instance: demo
      app.kubernetes.io/managed-by: felix-operator
      app.kubernetes.io/name: felix
      felix.dev/cluster: demo
    name: demo-brokers
    namespace: ns
    ownerReferences:
      - apiVersion: felix.dev/v1alpha1
        blockOwnerDeletion: true
        controller: true
        kind: FelixCluster
        name: demo
        uid: 1d7e6f6c-0000-4000-8000-000000000001
  spec:
    clusterIP: None
    ports:
      - name: quic
        port: 5000
        protocol: UDP
        targetPort: quic
      - name: tcp-quic
        port: 5000
        protocol: TCP
        targetPort: 5000
      - name: peer
        port: 5001
        protocol: UDP
        targetPort: peer
      - name: tcp-peer
        port: 5001
        protocol: TCP
        targetPort: 5001
      - name: metrics
        port: 8080
        protocol: TCP
        targetPort: metrics
      - name: admin
        port: 8443
        protocol: TCP
        targetPort: admin
    publishNotReadyAddresses: true
    selector:
      app.kubernetes.io/component: broker
      app.kubernetes.io/name: felix
      felix.dev/cluster: demo
- apiVersion: v1
  kind: Service
  metadata:
    annotations:
      felix.dev/applied-hash: 32a6239cfbe5cd276f845e0e18c5edee
    labels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/instance: demo
      app.kubernetes.io/managed-by: felix-operator
      app.kubernetes.io/name: felix
      felix.dev/cluster: demo
    name: demo
    namespace: ns
    ownerReferences:
      - apiVersion: felix.dev/v1alpha1
        blockOwnerDeletion: true
        controller: true
        kind: FelixCluster
        name: demo
        uid: 1d7e6f6c-0000-4000-8000-000000000001
  spec:
    ports:
      - name: quic
        port: 5000
        protocol: UDP
        targetPort: quic
      - name: tcp-quic
        port: 5000
        protocol: TCP
        targetPort: 5000
    selector:
      app.kubernetes.io/component: broker
      app.kubernetes.io/instance: demo
      app.kubernetes.io/name: felix
      felix.dev/cluster: demo
    type: ClusterIP
- apiVersion: policy/v1
  kind: PodDisruptionBudget
  metadata:
    annotations:
      felix.dev/applied-hash: 02fd67eebe161cf7529f7c20a24e4356
    labels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/instance: demo
      app.kubernetes.io/managed-by: felix-operator
      app.kubernetes.io/name: felix
      felix.dev/cluster: demo
    name: demo-broker
    namespace: ns
    ownerReferences:
      - apiVersion: felix.dev/v1alpha1
        blockOwnerDeletion: true
        controller: true
        kind: FelixCluster
        name: demo
        uid: 1d7e6f6c-0000-4000-8000-000000000001
  spec:
    maxUnavailable: 1
    selector:
      matchLabels:
        app.kubernetes.io/component: broker
        app.kubernetes.io/name: felix
        felix.dev/cluster: demo
    unhealthyPodEvictionPolicy: AlwaysAllow
- apiVersion: apps/v1
  kind: StatefulSet
  metadata:
    annotations:
      felix.dev/applied-hash: 89276e222c0835c31f513f446bb0c2dd
      felix.dev/spec-generation: "1"
      felix.dev/spec-hash: d263dcc1862a04220759439fd0874077
      felix.dev/template-hash: eeb338843c907f0150a8ecfa2120b4e9
    labels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/instance: demo
      app.kubernetes.io/managed-by: felix-operator
      app.kubernetes.io/name: felix
      felix.dev/cluster: demo
    name: demo-broker
    namespace: ns
    ownerReferences:
      - apiVersion: felix.dev/v1alpha1
        blockOwnerDeletion: true
        controller: true
        kind: FelixCluster
        name: demo
        uid: 1d7e6f6c-0000-4000-8000-000000000001
  spec:
    persistentVolumeClaimRetentionPolicy:
      whenDeleted: Retain
      whenScaled: Retain
    podManagementPolicy: Parallel
    replicas: 1
    selector:
      matchLabels:
        app.kubernetes.io/component: broker
        app.kubernetes.io/name: felix
        felix.dev/cluster: demo
    serviceName: demo-brokers
    template:
      metadata:
        annotations:
          felix.dev/config-hash: f10fabe034e5f999dfa8c609a9435d9d
          felix.dev/template-hash: eeb338843c907f0150a8ecfa2120b4e9
          linkerd.io/inject: disabled
        labels:
          app.kubernetes.io/component: broker
          app.kubernetes.io/instance: demo
          app.kubernetes.io/managed-by: felix-operator
          app.kubernetes.io/name: felix
          felix.dev/cluster: demo
          istio.io/dataplane-mode: none
          sidecar.istio.io/inject: "false"
      spec:
        automountServiceAccountToken: false
        containers:
          - args:
              - "--config"
              - /etc/felix/config.yaml
            command:
              - /usr/local/bin/felix-broker
            image: "localhost/felix-broker:0.1.0"
            imagePullPolicy: IfNotPresent
            lifecycle:
              preStop:
                sleep:
                  seconds: 5
            livenessProbe:
              failureThreshold: 6
              httpGet:
                path: /livez
                port: metrics
              periodSeconds: 10
              timeoutSeconds: 5
            name: broker
            ports:
              - containerPort: 5000
                name: quic
                protocol: UDP
              - containerPort: 5001
                name: peer
                protocol: UDP
              - containerPort: 8080
                name: metrics
                protocol: TCP
              - containerPort: 8443
                name: admin
                protocol: TCP
            readinessProbe:
              failureThreshold: 2
              httpGet:
                path: /readyz
                port: metrics
              periodSeconds: 2
              timeoutSeconds: 5
            resources:
              limits:
                cpu: "2"
                memory: 1Gi
              requests:
                cpu: 250m
                memory: 512Mi
            securityContext:
              allowPrivilegeEscalation: false
              capabilities:
                drop:
                  - ALL
              readOnlyRootFilesystem: true
            startupProbe:
              failureThreshold: 300
              httpGet:
                path: /livez
                port: metrics
              periodSeconds: 2
              timeoutSeconds: 5
            volumeMounts:
              - mountPath: /etc/felix
                name: config
                readOnly: true
              - mountPath: /var/lib/felix
                name: data
        enableServiceLinks: false
        nodeSelector:
          kubernetes.io/os: linux
        securityContext:
          fsGroup: 65532
          fsGroupChangePolicy: OnRootMismatch
          runAsGroup: 65532
          runAsNonRoot: true
          runAsUser: 65532
          seccompProfile:
            type: RuntimeDefault
        serviceAccountName: demo-broker
        terminationGracePeriodSeconds: 35
        volumes:
          - name: config
            projected:
              defaultMode: 288
              sources:
                - configMap:
                    items:
                      - key: config.yaml
                        path: config.yaml
                    name: demo-config
                - secret:
                    items:
                      - key: tls.crt
                        path: tls/tls.crt
                      - key: tls.key
                        path: tls/tls.key
                    name: demo-tls
                - secret:
                    items:
                      - key: token
                        path: admin/token
                    name: demo-admin-token
    updateStrategy:
      type: OnDelete
    volumeClaimTemplates:
      - apiVersion: v1
        kind: PersistentVolumeClaim
        metadata:
          annotations:
            felix.dev/requested-storage: size=1Gi
          labels:
            app.kubernetes.io/component: broker
            app.kubernetes.io/managed-by: felix-operator
            app.kubernetes.io/name: felix
            felix.dev/cluster: demo
            felix.dev/cluster-id: 1d7e6f6c-0000-4000-8000-000000000001
          name: data
        spec:
          accessModes:
            - ReadWriteOnce
          resources:
            requests:
              storage: 1Gi
