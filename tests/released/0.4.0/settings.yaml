# The settings that are new in version 0.4.0, with another value than their default, as a user writes them.
hold_formats_at: 0.4.0
kafka_bind: 0.0.0.0:9092
kafka_plaintext: true
kafka_advertised_address: felix.example.com:19092
kafka_manage_topics: true
