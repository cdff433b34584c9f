# Buffers and acknowledgements are left out: they are chosen by measurement.
data_dir: ./felix-data
quic_bind: 0.0.0.0:5000
metrics_bind: 0.0.0.0:8080
admin_bind: 0.0.0.0:8443
peer_bind: 0.0.0.0:5001
catch_up_bytes_per_second: 67108864
max_record_bytes: 1048576
max_connections: 10000
block_timeout_ms: 20000
shutdown_drain_timeout_ms: 20000
log_format: text
log_level: info
