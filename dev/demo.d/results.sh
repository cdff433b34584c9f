# shellcheck shell=bash
# What the demo shows at the end: the figures from the benchmark's status, the same from Prometheus, and a page.

# Prints one line for each row of the benchmark. The benchmark's own header makes each record at least 32 bytes long.
print_table() {
  printf '%8s %7s %6s %9s %10s %10s %10s %11s %9s %8s  %s\n' \
    payload fanout batch records p50 p99 p99.9 records/s MB/s dropped result
  kubectl get felixbenchmarks.felix.dev demo -o go-template='{{range .status.rows}}{{.payloadBytes}} {{.fanout}} {{.batch}} {{.records}} {{
    or .p50Nanoseconds 0}} {{or .p99Nanoseconds 0}} {{or .p999Nanoseconds 0}} {{.deliveredPerSecond}} {{.deliveredBytesPerSecond}} {{
    .dropped}} {{.passed}}{{"\n"}}{{end}}' | awk '
    function size(bytes) { return bytes >= 1024 && bytes % 1024 == 0 ? bytes / 1024 " KiB" : bytes " B" }
    function latency(ns) { return ns == 0 ? "-" : (ns < 1e6 ? sprintf("%.1f us", ns / 1e3) : sprintf("%.1f ms", ns / 1e6)) }
    {
      printf "%8s %7d %6d %9d %10s %10s %10s %11d %9.1f %8d  %s\n",
        size($1), $2, $3, $4, latency($5), latency($6), latency($7), $8, $9 / 1e6, $10, $11 == "true" ? "passed" : "FAILED"
    }'
  cat <<'T'
p50, p99 and p99.9 are percentiles of the time from publish to delivery. With a batch of 1, each record waits for the
acknowledgement of the one before, so these rows show the latency. With larger batches, the publisher sends as fast as it can:
these rows show the throughput.
T
}

# Runs a command while a local port is forwarded to Prometheus, and appends that address to its arguments.
with_prometheus() {
  local address='' forwarder
  : >"$work/forward"
  (exec kubectl --namespace felix port-forward service/prometheus :9090 >>"$work/forward" 2>&1) &
  forwarder=$!
  until [ -n "$address" ]; do
    kill -0 "$forwarder" 2>/dev/null || fail "cannot reach Prometheus: $(cat "$work/forward")"
    sleep 0.1
    address=$(sed -n 's/^Forwarding from \(127[0-9.:]*\) .*/\1/p' "$work/forward")
  done
  "$@" "http://$address"
  end_job "$forwarder"
}

# instant EXPRESSION ADDRESS: prints each sample's value on a line, after the values of its labels if it has any.
instant() {
  curl -fsS --noproxy '*' --get --data-urlencode "query=$1" "$2/api/v1/query" | jq -r '.data.result[]
    | [.metric[], .value[1]] | join(": ")'
}

# query WHAT EXPRESSION ADDRESS: fails where Prometheus has no sample.
query() {
  local answer
  answer=$(instant "$2" "$3")
  [ -n "$answer" ] || fail "Prometheus has no sample for: $2"
  if [[ $answer == *': '* ]]; then
    printf '  %s:\n    %s\n' "$1" "${answer//$'\n'/$'\n    '}"
  else
    printf '  %s: %s\n' "$1" "$answer"
  fi
}

query_all() {
  query "records published since the broker started" 'sum(felix_publish_records_total)' "$1"
  query "records delivered since the broker started" 'sum(felix_subscribe_records_total)' "$1"
  query "records dropped for slow subscribers since the broker started" 'sum(felix_subscribe_dropped_total)' "$1"
  query "quorum shards that each broker leads" 'sum by (pod) (felix_quorum_leaders)' "$1"
  query "rows of the benchmark that the operator exports" \
    'count(felix_benchmark_delivered_records_per_second{benchmark="demo"})' "$1"
}

# Waits until Prometheus, which scrapes every two seconds, has the benchmark's results.
await_scrape() { # address
  local deadline=$((SECONDS + 60))
  until [ -n "$(instant 'felix_benchmark_delivery_latency_seconds{benchmark="demo"}' "$1")" ]; do
    ((SECONDS < deadline)) || fail "Prometheus has not scraped the benchmark's results within 60 s"
    sleep 0.5
  done
  query_all "$1"
}

write_page() {
  local name brokers
  mkdir -p out
  for name in $(kubectl get felixbenchmarks.felix.dev demo -o 'jsonpath={.status.resultRefs[*].name}'); do
    kubectl get configmap "$name" -o 'go-template={{index .data "results.jsonl"}}'
  done >out/demo.jsonl
  # The Job has written the same page, without the note.
  if ! has_own_programs; then
    name=$(kubectl get felixbenchmarks.felix.dev demo -o 'jsonpath={.status.resultRefs[0].name}')
    kubectl get configmap "$name" -o 'go-template={{index .data "report.html"}}' >out/demo.html
    return
  fi
  brokers=$(kubectl get felixclusters.felix.dev demo -o 'jsonpath={.status.readyReplicas}')
  "$(programs_folder demo)/felix-bench" report out/demo.jsonl --output out/demo.html \
    --note "The FelixCluster has $brokers brokers. The stream has one shard, which one of them serves." >/dev/null
}
