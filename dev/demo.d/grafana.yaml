# Grafana for the demo (GRAFANA=1), with the ConfigMaps that the chart makes for its dashboards. Whoever reaches it may look, and nobody
# can log in.
apiVersion: v1
kind: ConfigMap
metadata: {name: grafana, namespace: felix}
data:
  datasources.yaml: |
    apiVersion: 1
    datasources:
      - name: Prometheus
        type: prometheus
        access: proxy
        url: http://prometheus:9090
        isDefault: true
        jsonData: {timeInterval: 5s}
  dashboards.yaml: |
    apiVersion: 1
    providers:
      - name: felix
        type: file
        options: {path: /etc/felix-dashboards}
---
apiVersion: v1
kind: Service
metadata: {name: grafana, namespace: felix}
spec:
  selector: {app.kubernetes.io/name: grafana}
  ports: [{name: http, port: 3000, targetPort: http}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: grafana, namespace: felix}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: grafana}
  template:
    metadata:
      labels: {app.kubernetes.io/name: grafana}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 472
        fsGroup: 472
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: grafana
          image: grafana/grafana:12.2.0
          env:
            - {name: GF_AUTH_ANONYMOUS_ENABLED, value: "true"}
            - {name: GF_AUTH_DISABLE_LOGIN_FORM, value: "true"}
            - {name: GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION, value: "true"}
            - {name: GF_ANALYTICS_REPORTING_ENABLED, value: "false"}
          ports: [{name: http, containerPort: 3000}]
          readinessProbe:
            httpGet: {path: /api/health, port: http}
            periodSeconds: 2
          resources:
            requests: {cpu: 50m, memory: 256Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: provisioning, mountPath: /etc/grafana/provisioning, readOnly: true}
            - {name: dashboards, mountPath: /etc/felix-dashboards, readOnly: true}
            - {name: data, mountPath: /var/lib/grafana}
      volumes:
        - name: provisioning
          configMap:
            name: grafana
            items:
              - {key: datasources.yaml, path: datasources/prometheus.yaml}
              - {key: dashboards.yaml, path: dashboards/felix.yaml}
        - name: dashboards
          projected:
            sources:
              - configMap: {name: felix-dashboard-benchmark}
              - configMap: {name: felix-dashboard-benchmark-history}
              - configMap: {name: felix-dashboard-benchmark-sweeps}
              - configMap: {name: felix-dashboard-broker}
              - configMap: {name: felix-dashboard-broker-details}
              - configMap: {name: felix-dashboard-stream}
              - configMap: {name: felix-dashboard-teams}
        - name: data
          emptyDir: {}
