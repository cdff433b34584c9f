# Manifests of version 0.2.0 with what is new in it.
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: three
spec:
  replicas: 3
  storage: {size: 10Gi}
  authentication:
    type: Token
    access:
      - {serviceAccount: shop/*, may: [publish, subscribe]}
      - {user: "company:ann", may: [publish]}
      - {group: "company:platform", may: [subscribe]}
    issuers:
      - name: company
        url: https://login.example.com
        audience: felix
        userClaim: email
        groupsClaim: roles
        caConfigMap: company-ca
  external:
    type: LoadBalancer
    names: [felix.example.com, 192.0.2.1]
    annotations: {note: b}
  udpBuffers: {receiveBytes: 4Mi, sendBytes: 2Mi}
  config: {maxRecordBytes: 64Ki, memoryBudgetBytes: 256Mi}
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: node-port
spec:
  replicas: 9
  storage: {size: 16Mi, className: ""}
  authentication: {type: Token}
  external: {type: NodePort, nodePort: 30500, names: [felix.example.com]}
---
apiVersion: felix.dev/v1alpha1
kind: FelixCluster
metadata:
  name: stopped
spec:
  replicas: 0
  storage: {size: 1Gi}
  authentication: {type: Audit}
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  name: payments
spec:
  clusterRef: {name: three}
  class: durable
  shards: 64
  ringBytes: 16Mi
  retention: {age: 1d12h, bytes: 1Gi}
  access:
    - {serviceAccount: shop/checkout, may: [publish]}
    - {user: "company:ann", may: [subscribe]}
    - {group: "company:platform", may: [publish, subscribe]}
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  name: ledger
spec:
  clusterRef: {name: three}
  class: quorum
  retention: {bytes: 1048576}
---
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  name: prices
spec:
  clusterRef: {name: three}
  slowSubscriber: {policy: drop_old, windowBytes: 64Ki}
