# Every image from a registry that needs a secret, by digest where one is given.
imageRegistry: https://Registry.example.com/mirror/
imagePullSecrets: [{name: mirror}]
images:
  operator: {repository: felix-operator, digest: "sha256:1111111111111111111111111111111111111111111111111111111111111111"}
  broker: {repository: felix-broker, tag: "1.2.3"}
  bench: {repository: felix-bench, tag: ignored, digest: "sha256:2222222222222222222222222222222222222222222222222222222222222222"}
nodeTuner: {enabled: true}
dashboards: {enabled: false}
