apiVersion: v1
kind: Pod
metadata:
  name: hello
spec:
  restartPolicy: Never
  automountServiceAccountToken: false # it needs no token for the API server
  containers:
    - name: hello
      image: localhost/felix-hello:0.8.0
      # What namespaces with quotas and restricted pods ask for.
      resources:
        requests: { cpu: 100m, memory: 64Mi }
        limits: { cpu: "1", memory: 64Mi }
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        allowPrivilegeEscalation: false
        capabilities: { drop: [ALL] }
        seccompProfile: { type: RuntimeDefault }
      volumeMounts:
        - name: felix
          mountPath: /etc/felix
          readOnly: true
  volumes:
    - name: felix
      projected:
        sources:
          - configMap: { name: demo-ca } # has the certificate that clients of the FelixCluster `demo` trust
          - serviceAccountToken:
              path: token
              audience: demo.felix.svc # CLUSTER.NAMESPACE.svc
              expirationSeconds: 3600 # the default; without it, kubectl apply finds a difference each time
