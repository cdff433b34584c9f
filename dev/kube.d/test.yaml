# What dev/check/test-kube runs: two web servers on different nodes, each on a volume of its own.
apiVersion: v1
kind: Namespace
metadata:
  name: felix-kube-test
  labels: {pod-security.kubernetes.io/enforce: restricted}
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: all, namespace: felix-kube-test}
spec:
  hard: {pods: "4", requests.cpu: "1", requests.memory: 256Mi, limits.memory: 256Mi, persistentvolumeclaims: "4"}
---
apiVersion: v1
kind: Service
metadata: {name: web-pods, namespace: felix-kube-test}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: web}
  ports: [{name: http, port: 8080}]
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: felix-kube-test}
spec:
  selector: {app: web}
  ports: [{name: http, port: 8080}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: web, namespace: felix-kube-test}
spec:
  serviceName: web-pods
  replicas: 2
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 1
      topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: web}}}
      securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: web
        image: localhost/felix-test-tools:1
        imagePullPolicy: IfNotPresent
        command: [/bin/busybox, sh, -c, "[ -s /data/name ] || hostname > /data/name; exec /bin/busybox httpd -f -p 8080 -h /data"]
        ports: [{name: http, containerPort: 8080}]
        resources: {requests: {cpu: 10m, memory: 16Mi}, limits: {memory: 64Mi}}
        securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {httpGet: {path: /name, port: http}, periodSeconds: 1}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec:
      storageClassName: felix-local
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: 512Mi}}
