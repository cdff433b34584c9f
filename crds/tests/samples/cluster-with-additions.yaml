# A FelixCluster with additions to its pods and a pending restart, as an API server has stored it. Never change this file.
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  creationTimestamp: "2027-01-05T16:28:38Z"
  generation: 1
  name: demo
  namespace: pods
  resourceVersion: "13390"
  uid: 1a259102-4f77-4e06-9d32-e4c6a3abfe04
spec:
  authentication:
    type: Token
    users: []
  config:
    drainTimeoutSeconds: 20
    logFormat: json
    logLevel: info
    maxConnections: 10000
    maxRecordBytes: 1048576
  env:
  - name: TZ
    value: UTC
  - name: REGION
    valueFrom:
      configMapKeyRef:
        key: region
        name: site
        optional: true
  - name: TOKEN
    valueFrom:
      secretKeyRef:
        key: token
        name: agent
  - name: NODE_NAME
    valueFrom:
      fieldRef:
        apiVersion: v1
        fieldPath: spec.nodeName
  - name: MEMORY
    valueFrom:
      resourceFieldRef:
        containerName: broker
        divisor: 1Mi
        resource: requests.memory
  paused: false
  replicas: 3
  resources:
    limits:
      cpu: unlimited
      ephemeral-storage: 2Gi
      memory: unlimited
    requests:
      ephemeral-storage: 1Gi
  restartApproval: Manual
  scheduling:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
      - podAffinityTerm:
          labelSelector:
            matchExpressions:
            - key: app
              operator: In
              values:
              - batch
          namespaceSelector:
            matchLabels:
              team: data
          topologyKey: topology.kubernetes.io/zone
        weight: 50
      requiredDuringSchedulingIgnoredDuringExecution:
      - labelSelector:
          matchLabels:
            app: postgres
        namespaces:
        - shop
        topologyKey: kubernetes.io/hostname
  storage:
    deletionPolicy: Retain
    size: 1Gi
  tls:
    managed: {}
  udpBuffers:
    receiveBytes: 8Mi
  volumeMounts:
  - mountPath: /tmp
    name: scratch
  - mountPath: /mnt/shared
    name: shared
    readOnly: true
    subPath: felix
  volumes:
  - configMap:
      defaultMode: 292
      items:
      - key: region
        mode: 256
        path: region.txt
      name: site
      optional: true
    name: site
  - name: agent
    secret:
      defaultMode: 288
      items:
      - key: token
        path: token
      optional: false
      secretName: agent
  - emptyDir:
      medium: Memory
      sizeLimit: 64Mi
    name: scratch
  - name: shared
    persistentVolumeClaim:
      claimName: shared
      readOnly: true
status:
  conditions:
  - lastTransitionTime: "2027-01-05T16:30:00Z"
    message: a restart of the brokers waits for your approval
    observedGeneration: 1
    reason: AwaitingApproval
    status: "True"
    type: Ready
  grantedUdpBuffers: 8Mi/4Mi
  observedGeneration: 1
  pendingRevision: 3f9a1c07be
  readyReplicas: 3
  replicas: 3
  udpBuffersDefaulted: false
