# What the check changes in the demo's FelixCluster: a password for Kafka's producer, and a backup in each minute.
spec:
  authentication:
    users: [{ name: shop, passwordSecret: { name: shop } }]
  backup: { url: "s3://backups/felix", secretName: s3, schedule: "* * * * *" }
