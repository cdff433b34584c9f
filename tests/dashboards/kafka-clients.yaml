# A producer and a consumer of Kafka, with the image of tests/e2e/kafka-client. The check puts the name of a node in place of NODE.
apiVersion: v1
kind: Pod
metadata: { name: kafka-clients }
spec:
  nodeName: NODE
  terminationGracePeriodSeconds: 1
  securityContext: { runAsNonRoot: true, runAsUser: 65532, seccompProfile: { type: RuntimeDefault } }
  containers:
    - &client
      name: producer
      image: localhost/felix-kafka-client:1
      args: ["-address=demo.felix.svc:9092", -ca=/etc/felix/ca.crt, -topic=invoices, -user=shop]
      env: [{ name: PASSWORD, valueFrom: { secretKeyRef: { name: shop, key: password } } }]
      resources: { requests: { cpu: 10m, memory: 16Mi }, limits: { memory: 128Mi } }
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
      volumeMounts: [{ name: felix, mountPath: /etc/felix }]
    - <<: *client
      name: consumer
      args: ["-address=demo.felix.svc:9092", -ca=/etc/felix/ca.crt, -topic=invoices, -group=books, -token-file=/etc/felix/token]
  volumes:
    - name: felix
      projected:
        sources:
          - configMap: { name: demo-ca }
          - serviceAccountToken: { path: token, audience: demo.felix.svc }
