#!/usr/bin/env bash
# Runs rustc for fuzz.sh. Only crates with parsers get what cargo-fuzz passes, less the sanitizer, which needs the nightly compiler.
coverage=(-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 -Cllvm-args=-sanitizer-coverage-inline-8bit-counters
  -Cllvm-args=-sanitizer-coverage-pc-table -Cllvm-args=-sanitizer-coverage-trace-compares)
case ${CARGO_CRATE_NAME:-} in
felix_wire | felix_core | felix_log | felix_kafka_protocol) exec "$@" "${coverage[@]}" -Copt-level=1 -Cdebug-assertions=on ;;
felix_replication | felix_catalogue_raft | felix_catalogue | felix_quic | felix_broker_service) exec "$@" "${coverage[@]}" ;;
*) exec "$@" ;;
esac
