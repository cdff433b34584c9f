# The settings that are new in version 0.5.0, with another value than their default, as a user writes them.
hold_formats_at: 0.5.0
kafka_bind: 0.0.0.0:9092
kafka_external_bind: 0.0.0.0:9093
kafka_external_address: kafka.example.com:9092
kafka_auto_create_topics: true
many_connections: true
