# Alerts for the Prometheus operator, and for any Prometheus as a rule file. Each says in `description` what to do.
# `runbook_url` points at its section of the manual, under the address in the chart's value monitoring.prometheusRule.runbookUrl.
# The label felix_cluster names the FelixCluster. For brokers it comes from the pod's name. The label team names the namespace of the
# team that can act. Where a metric lacks it, it is the prefix of the group or else of the stream, if the brokers report a budget
# for that name. The factor after `group_left (team)` adds it. No label is a template, which Prometheus may store unexpanded.
#
# increase() misses what a counter has in its first sample. So an alert about single events also takes the whole counter if its broker
# has started within the window, or if a stream's series is new: then it has fewer samples than the broker's uptime. Neither holds for an
# old counter that a new Prometheus sees for the first time. A series that has begun within the window counts with its highest value, so
# that its events outlast the end of its pod or stream.
#
# A stream felix-bench-UUID belongs to one run of a benchmark, and raises no alert about its readers or its size.
groups:
  - name: felix
    rules:
      - alert: FelixClusterDown
        expr: max by (namespace, felix_cluster) (felix_cluster_ready_brokers) == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          runbook_url: docs/src/alerts.md#felixclusterdown
          summary: No broker of FelixCluster {{ $labels.felix_cluster }} in {{ $labels.namespace }} serves clients
          description: The condition Ready of the FelixCluster says why, and what to do.
      - alert: FelixClusterNotReady
        expr: max by (namespace, felix_cluster) (felix_cluster_ready) == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixclusternotready
          summary: FelixCluster {{ $labels.felix_cluster }} in {{ $labels.namespace }} is not ready
          description: The condition Ready of the FelixCluster says why, and what to do.
      # These four ask the brokers, so they also come while the operator is away.
      - alert: FelixNoMajority
        expr: max by (namespace, felix_cluster) (label_replace(felix_catalogue_has_majority, "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+")) == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          runbook_url: docs/src/alerts.md#felixnomajority
          summary: The brokers of FelixCluster {{ $labels.felix_cluster }} in {{ $labels.namespace }} have no majority
          description: Streams and access rules cannot change, and no broker becomes ready. The condition BrokersConnected of the FelixCluster says what to do.
      - alert: FelixShardsWaiting
        expr: max by (namespace, felix_cluster) (label_replace(felix_shards_waiting, "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+")) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          runbook_url: docs/src/alerts.md#felixshardswaiting
          summary: FelixCluster {{ $labels.felix_cluster }} in {{ $labels.namespace }} has {{ $value }} shards whose broker is away
          description: Clients cannot use these shards. The condition BrokersConnected of the FelixCluster names the pod. Bring that pod back with its volume.
      - alert: FelixTooFewCopies
        expr: sum by (namespace, felix_cluster) (label_replace(felix_quorum_shards_short_of_copies, "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+")) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixtoofewcopies
          summary: FelixCluster {{ $labels.felix_cluster }} in {{ $labels.namespace }} has {{ $value }} quorum shards with too few replicas
          description: One more failure would stop these shards. The conditions BrokersConnected and StorageWritable of the FelixCluster say which broker needs help.
      - alert: FelixShardsWithoutLeader
        expr: max by (namespace, felix_cluster) (label_replace(felix_quorum_shards_without_leader, "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+")) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          runbook_url: docs/src/alerts.md#felixshardswithoutleader
          summary: FelixCluster {{ $labels.felix_cluster }} in {{ $labels.namespace }} has {{ $value }} quorum shards without a leader
          description: These shards have lost two of their three replicas, or one broker is cut off from the others. The condition BrokersConnected of the FelixCluster says which brokers are missing.
      - alert: FelixReplicationOverUdp
        expr: count by (namespace, felix_cluster) (label_replace(felix_peer_transport{transport="udp"} == 1, "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+"))
        for: 30m
        labels:
          severity: info
        annotations:
          runbook_url: docs/src/alerts.md#felixreplicationoverudp
          summary: Brokers of FelixCluster {{ $labels.felix_cluster }} in {{ $labels.namespace }} replicate over UDP on {{ $value }} links
          description: That takes more processor time than TCP. The condition ReplicatesOverTcp of the FelixCluster names the pods. Let them reach each other at TCP port 5001.
      - alert: FelixStreamsNotReady
        expr: max by (namespace, felix_cluster, team) (felix_team_streams{ready="false"} or on (namespace, felix_cluster) felix_cluster_streams{ready="false"}) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixstreamsnotready
          summary: FelixCluster {{ $labels.felix_cluster }} in {{ $labels.namespace }} has {{ $value }} FelixStreams that are not ready{{ with $labels.team }}, in namespace {{ . }}{{ end }}
          description: The condition Ready of each FelixStream says why, and what to do.
      # Left out are the conditions that other alerts cover, and the reasons that are intended or pass by themselves.
      - alert: FelixConditionFalse
        expr: |-
          count by (namespace, felix_cluster, kind, condition) (felix_resource_condition{status="False",kind!="FelixBenchmark",condition!~"Ready|Available|Progressing|BrokersConnected|ShardsReplicated|ReplicatesOverTcp|StorageWritable|LogsIntact|RecordsKept|AuthenticationApplied|CaReplaced|BackedUp|Recovered",reason!~"AwaitingApproval|Expired|Unlimited|Moving|WaitingForClients"})
          * on (namespace, felix_cluster) group_left (team) (
            label_replace(group by (felix_cluster, team) (last_over_time(felix_team_streams{team!=""}[5m])), "namespace", "$1", "team", "(.+)")
            or ignoring (team) group by (namespace, felix_cluster) (felix_resource_condition)
          )
        for: 15m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixconditionfalse
          summary: Condition {{ $labels.condition }} of a {{ $labels.kind }} of {{ $labels.felix_cluster }} in {{ $labels.namespace }} is False
          description: The message of the condition says what to do; kubectl describe shows it.
      - alert: FelixRecordsDropped
        expr: |-
          sum by (namespace, felix_cluster, stream, policy) (label_replace(
            increase(felix_subscribe_dropped_total[10m]) > 0
            or felix_subscribe_dropped_total > 0 and ignoring (stream, policy) felix_uptime_seconds < 600
            or max_over_time(felix_subscribe_dropped_total[10m]) > 0 unless felix_subscribe_dropped_total offset 10m and (
              count_over_time(felix_subscribe_dropped_total[10m]) < ignoring (stream, policy) group_left count_over_time(felix_uptime_seconds[10m])
              or count_over_time(felix_subscribe_dropped_total[10m]) and ignoring (stream, policy) max_over_time(felix_uptime_seconds[10m]) < 600
            ),
            "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+"
          ))
          * on (namespace, stream) group_left (team) (
            label_replace(group by (namespace, stream) (last_over_time(felix_subscribe_dropped_total[10m])), "team", "$1", "stream", "([^.]*)[.].*")
              and on (namespace, team) last_over_time(felix_team_budget_shards[5m])
            or ignoring (team) group by (namespace, stream) (last_over_time(felix_subscribe_dropped_total[10m]))
          )
          unless on (namespace, stream) last_over_time(felix_subscribe_dropped_total{stream=~"felix-bench-[0-9a-f-]{36}"}[10m])
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixrecordsdropped
          summary: Subscribers of stream {{ $labels.stream }} in {{ $labels.namespace }} lose records under the policy {{ $labels.policy }}
          description: >-
            This command names their pods, and how many records each has missed, also after they have gone:
            `kubectl felix clients --lost --stream {{ $labels.stream }} -n {{ $labels.namespace }}{{ with $labels.felix_cluster }} --cluster {{ . }}{{ end }}`.
            {{- with $labels.team }} Without rights in that namespace, the team uses `kubectl felix clients --lost --stream {{ $labels.stream }} -n {{ . }}`.{{ end }}
            They read more slowly than the publishers write, or they have vanished without closing their connections. Let them read
            faster, raise slowSubscriber.windowBytes of the FelixStream, or choose the policy block.
      # Each broker reports its own shards. The series _others sums groups, so it says nothing about one of them.
      - alert: FelixGroupWithoutMembers
        expr: |-
          (
            sum by (namespace, felix_cluster, stream, group) (label_replace(felix_group_lag_records{stream!~"_others|felix-bench-[0-9a-f-]{36}"}, "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+")) > 0
            and max by (namespace, felix_cluster, stream, group) (label_replace(felix_group_members, "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+")) == 0
          )
          * on (namespace, stream, group) group_left (team) (
            label_replace(
              label_replace(group by (namespace, stream, group) (felix_group_members), "team", "$1", "stream", "([^.]*)[.].*"),
              "team", "$1", "group", "(?:kafka:)?([^.]*)[.].*"
            ) and on (namespace, team) last_over_time(felix_team_budget_shards[5m])
            or ignoring (team) group by (namespace, stream, group) (felix_group_members)
          )
        for: 15m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixgroupwithoutmembers
          summary: Group {{ $labels.group }} of stream {{ $labels.stream }} in {{ $labels.namespace }} lags by {{ $value }} records and has no member
          description: >-
            Start its workers before the stream stops keeping these records. If nobody needs the group{{ if match "[.]" $labels.group }},
            for example because the team {{ reReplaceAll "^kafka:|[.].*" "" $labels.group }} has left{{ end }}, the cluster's owner
            deletes it with `kubectl felix groups delete {{ $labels.stream }} {{ $labels.group }}`.
      # Added shards wait for a stuck key of their parent, which another broker may report.
      - alert: FelixGroupHeldUpByKey
        expr: |-
          (
            sum by (namespace, felix_cluster, stream, group) (label_replace(felix_group_held_up_shards{stream!~"_others|felix-bench-[0-9a-f-]{36}"}, "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+")) > 0
            or sum by (namespace, felix_cluster, stream, group) (label_replace(felix_group_waiting_shards{stream!="_others"}, "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+")) > 0
              and sum by (namespace, felix_cluster, stream, group) (label_replace(felix_group_stuck_key_records{stream!="_others"}, "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+")) > 0
          )
          * on (namespace, stream, group) group_left (team) (
            label_replace(
              label_replace(group by (namespace, stream, group) (felix_group_stuck_key_records), "team", "$1", "stream", "([^.]*)[.].*"),
              "team", "$1", "group", "(?:kafka:)?([^.]*)[.].*"
            ) and on (namespace, team) last_over_time(felix_team_budget_shards[5m])
            or ignoring (team) group by (namespace, stream, group) (felix_group_stuck_key_records)
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixgroupheldupbykey
          summary: Stuck jobs hold up the other jobs of group {{ $labels.group }} of stream {{ $labels.stream }} in {{ $labels.namespace }}
          description: Group {{ $labels.group }} waits in {{ $value }} of its shards. `kubectl felix groups {{ $labels.stream }}` says why.
      # The two alerts above have the other reasons. A shard without members is left out only if the whole group has none.
      - alert: FelixGroupStopped
        expr: |-
          (
            sum by (namespace, felix_cluster, stream, group, reason) (label_replace(felix_group_stopped_shards{stream!~"_others|felix-bench-[0-9a-f-]{36}",reason!~"failed_jobs|stuck_key|parent_shard"}, "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+")) > 0
            unless ignoring (reason) max by (namespace, felix_cluster, stream, group) (label_replace(felix_group_members, "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+")) == 0
          )
          * on (namespace, stream, group) group_left (team) (
            label_replace(
              label_replace(group by (namespace, stream, group) (felix_group_stopped_shards), "team", "$1", "stream", "([^.]*)[.].*"),
              "team", "$1", "group", "(?:kafka:)?([^.]*)[.].*"
            ) and on (namespace, team) last_over_time(felix_team_budget_shards[5m])
            or ignoring (team) group by (namespace, stream, group) (felix_group_stopped_shards)
          )
        for: 15m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixgroupstopped
          summary: Group {{ $labels.group }} of stream {{ $labels.stream }} in {{ $labels.namespace }} finishes no jobs ({{ $labels.reason }})
          description: >-
            It has stopped in {{ $value }} of its shards. `kubectl felix groups show {{ $labels.stream }} {{ $labels.group }}` says why, and lists its jobs.
      - alert: FelixDeadLetters
        expr: |-
          sum by (namespace, felix_cluster, stream, group) (label_replace(
            increase(felix_group_dead_letters_total[10m]) > 0
            or felix_group_dead_letters_total > 0 and ignoring (stream, group) felix_uptime_seconds < 600
            or max_over_time(felix_group_dead_letters_total[10m]) > 0 unless felix_group_dead_letters_total offset 10m and (
              count_over_time(felix_group_dead_letters_total[10m]) < ignoring (stream, group) group_left count_over_time(felix_uptime_seconds[10m])
              or count_over_time(felix_group_dead_letters_total[10m]) and ignoring (stream, group) max_over_time(felix_uptime_seconds[10m]) < 600
            ),
            "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+"
          ))
          * on (namespace, stream, group) group_left (team) (
            label_replace(
              label_replace(group by (namespace, stream, group) (last_over_time(felix_group_dead_letters_total[10m])), "team", "$1", "stream", "([^.]*)[.].*"),
              "team", "$1", "group", "([^.]*)[.].*"
            ) and on (namespace, team) last_over_time(felix_team_budget_shards[5m])
            or ignoring (team) group by (namespace, stream, group) (last_over_time(felix_group_dead_letters_total[10m]))
          )
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixdeadletters
          summary: Jobs of group {{ $labels.group }} of stream {{ $labels.stream }} in {{ $labels.namespace }} have become dead letters
          description: Each letter's header says why. Fix the cause, and then run `kubectl felix groups redrive`.
      # FelixShareDeadLettersFail reports the failures of share consumers.
      - alert: FelixDeadLettersFail
        expr: |-
          sum by (namespace, felix_cluster, stream, group) (label_replace(
            increase(felix_group_dead_letter_failures_total[10m]) > 0
            unless on (namespace, pod) increase(felix_kafka_share_records_total{outcome="dead_letter_failed"}[10m]) > 0,
            "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+"
          ))
          * on (namespace, stream, group) group_left (team) (
            label_replace(
              label_replace(group by (namespace, stream, group) (last_over_time(felix_group_dead_letter_failures_total[10m])), "team", "$1", "stream", "([^.]*)[.].*"),
              "team", "$1", "group", "([^.]*)[.].*"
            ) and on (namespace, team) last_over_time(felix_team_budget_shards[5m])
            or ignoring (team) group by (namespace, stream, group) (last_over_time(felix_group_dead_letter_failures_total[10m]))
          )
        for: 11m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixdeadlettersfail
          summary: Group {{ $labels.group }} of stream {{ $labels.stream }} in {{ $labels.namespace }} cannot store its dead letters
          description: >-
            Its failed jobs stay in the group. `kubectl felix groups show {{ $labels.stream }} {{ $labels.group }} --failed` has the reason.
      # Only with durable streams: the volume of another broker does not fill up, and may be a disk that its node shares.
      - alert: FelixVolumeNearlyFull
        expr: clamp_min(felix_volume_free_bytes - felix_volume_kept_bytes, 0) / felix_volume_size_bytes < 0.15 and on (namespace, pod) felix_log_bytes
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixvolumenearlyfull
          summary: The volume of {{ $labels.pod }} in {{ $labels.namespace }} has only {{ $value | humanizePercentage }} free for records
          description: Raise storage.size of the FelixCluster, lower the retention of a FelixStream, or delete a stream with its records.
      # Retention frees a little now and then, which must not end the alert each time.
      - alert: FelixVolumeFull
        expr: max_over_time(felix_volume_full[5m]) == 1
        labels:
          severity: critical
        annotations:
          runbook_url: docs/src/alerts.md#felixvolumefull
          summary: The volume of {{ $labels.pod }} in {{ $labels.namespace }} is full, and durable streams refuse records
          description: Raise storage.size of the FelixCluster, lower the retention of a FelixStream, or delete a stream with its records.
      - alert: FelixStreamFillsVolume
        expr: topk by (namespace, pod) (1, felix_log_bytes{stream!="_others"}) / on (namespace, pod) group_left max by (namespace, pod) (felix_volume_size_bytes) and on (namespace, pod) ((felix_volume_free_bytes - felix_volume_kept_bytes) / felix_volume_size_bytes < 0.15 or max_over_time(felix_volume_full[5m]) == 1)
        for: 1m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixstreamfillsvolume
          summary: The volume of {{ $labels.pod }} in {{ $labels.namespace }} is short of space, and its largest stream {{ $labels.stream }} takes {{ $value | humanizePercentage }} of it
          description: Lower the retention of that stream, or raise storage.size of the FelixCluster. If the share is small, look for other streams and files.
      # The streams of a team that has left have no budget. They are locked, so no publisher of the team waits for them.
      - alert: FelixShardNearlyFull
        expr: max by (namespace, felix_cluster, team, stream) (label_replace(felix_log_max_bytes_used_ratio{team="",stream!~"felix-bench-[0-9a-f-]{36}"} or (felix_log_max_bytes_used_ratio and on (namespace, pod, team) felix_team_budget_shards), "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+")) > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixshardnearlyfull
          summary: A shard of stream {{ $labels.stream }} of {{ $labels.felix_cluster }} in {{ $labels.namespace }} has {{ $value | humanizePercentage }} of its maxBytes
          description: It refuses records at 100 %. Raise maxBytes of the stream, shorten its retention, or delete records or keys.
      - alert: FelixShardsStopped
        expr: felix_log_shards{state=~"failed|unreadable"} > 0
        labels:
          severity: critical
        annotations:
          runbook_url: docs/src/alerts.md#felixshardsstopped
          summary: Broker {{ $labels.pod }} in {{ $labels.namespace }} has {{ $value }} {{ $labels.state }} shards, which take no records
          description: A write, sync or read has failed; kubectl logs shows the error. Repair the volume, then restart the broker.
      # A broker that hardly syncs has too few samples: one slow sync would be its 99th percentile.
      - alert: FelixSlowSyncs
        expr: histogram_quantile(0.99, sum by (namespace, pod, le) (rate(felix_log_sync_seconds_bucket[5m]))) > 0.1 and on (namespace, pod) rate(felix_log_sync_seconds_count[5m]) > 0.1
        for: 15m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixslowsyncs
          summary: One in a hundred syncs of {{ $labels.pod }} in {{ $labels.namespace }} takes {{ $value | humanizeDuration }} or more
          description: Acknowledgements wait for these syncs. The disk is saturated, throttled, shared or failing; check it and its node.
      - alert: FelixLogsDamaged
        expr: felix_log_damaged_shards > 0
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixlogsdamaged
          summary: Broker {{ $labels.pod }} in {{ $labels.namespace }} has damaged records in {{ $value }} shards
          description: Subscribers get gaps in their place. The condition LogsIntact of the FelixStreams names the shards. Check the disk.
      - alert: FelixCrashLostRecords
        expr: felix_log_crashed_shards > 0 and felix_uptime_seconds < 3600
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixcrashlostrecords
          summary: Broker {{ $labels.pod }} in {{ $labels.namespace }} may have lost acknowledged records of {{ $value }} shards in a crash
          description: Their streams have a sync interval, and subscribers get a gap. The broker's log names the shards. Find the cause of the crash.
      - alert: FelixCompactionFails
        expr: increase(felix_compaction_failures_total[30m]) >= 2
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixcompactionfails
          summary: Broker {{ $labels.pod }} in {{ $labels.namespace }} cannot compact a shard
          description: No key is lost, but the shard's log does not shrink. The broker's log names the shard and the reason.
      - alert: FelixKafkaConsumersSkip
        expr: |-
          sum by (namespace, pod, reason) (
            increase(felix_kafka_gaps_total[10m]) > 0
            or felix_kafka_gaps_total > 0 and ignoring (reason) felix_uptime_seconds < 600
            or max_over_time(felix_kafka_gaps_total[10m]) > 0 unless felix_kafka_gaps_total offset 10m
              and ignoring (reason) max_over_time(felix_uptime_seconds[10m]) < 600
          )
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixkafkaconsumersskip
          summary: Kafka consumers of {{ $labels.pod }} in {{ $labels.namespace }} have passed a gap ({{ $labels.reason }})
          description: >-
            They may have missed records without knowing it. This command names those that were too slow, with their streams and how many
            records each has missed:
            `kubectl felix clients --lost -n {{ $labels.namespace }} --cluster {{ reReplaceAll "-broker-[0-9]+$" "" $labels.pod }}`.
            For the other reasons, the broker's log names the client, the stream and the offsets.
      - alert: FelixKafkaGroupsNearlyFull
        expr: max by (namespace, pod, team) (felix_kafka_groups_used_ratio) > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixkafkagroupsnearlyfull
          summary: Broker {{ $labels.pod }} in {{ $labels.namespace }} has little room left for Kafka's groups
          description: New groups, members and offsets will be refused. If the alert has the label team, only that team is affected.
      - alert: FelixShareRecordsGivenUp
        expr: |-
          sum by (namespace, pod) (
            increase(felix_kafka_share_records_total{outcome="given_up"}[10m]) > 0
            or increase(felix_group_given_up_total[10m]) > 0
            or felix_kafka_share_records_total{outcome="given_up"} > 0 and ignoring (outcome) felix_uptime_seconds < 600
            or max_over_time(felix_kafka_share_records_total{outcome="given_up"}[10m]) > 0 unless felix_kafka_share_records_total{outcome="given_up"} offset 10m
              and ignoring (outcome) max_over_time(felix_uptime_seconds[10m]) < 600
          )
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixsharerecordsgivenup
          summary: A share group at {{ $labels.pod }} in {{ $labels.namespace }} has given up records
          description: No consumer has accepted them, and the group has no topic for dead letters. The broker's log names the group, the stream and the offsets.
      - alert: FelixShareDeadLettersFail
        expr: sum by (namespace, pod) (increase(felix_kafka_share_records_total{outcome="dead_letter_failed"}[10m])) > 0
        for: 11m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixsharedeadlettersfail
          summary: A share group at {{ $labels.pod }} in {{ $labels.namespace }} cannot store its dead letters
          description: Its failed records stay in the group, and hold it up once they are many. The broker's log names the group and the reason.
      - alert: FelixTransactionOld
        expr: |-
          (max by (namespace, felix_cluster, stream) (label_replace(felix_stream_open_transaction_age_seconds, "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+")) > 600)
          * on (namespace, stream) group_left (team) (
            label_replace(group by (namespace, stream) (felix_stream_open_transaction_age_seconds), "team", "$1", "stream", "([^.]*)[.].*")
              and on (namespace, team) last_over_time(felix_team_budget_shards[5m])
            or ignoring (team) group by (namespace, stream) (felix_stream_open_transaction_age_seconds)
          )
        for: 1m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixtransactionold
          summary: A transaction has held up the readers of stream {{ $labels.stream }} in {{ $labels.namespace }} for {{ $value | humanizeDuration }}
          description: >-
            {{ $pods := ".*" }}{{ with $labels.felix_cluster }}{{ $pods = printf "%s-broker-[0-9]+" . }}{{ end -}}
            {{ $of := printf "{namespace=%q,pod=~%q,stream=%q}" $labels.namespace $pods $labels.stream -}}
            {{ with printf "felix_kafka_transaction_age_seconds%s" $of | query -}}
            Its id is {{ first . | label "transactional_id" }}{{ with first . | label "client" }}, of the client {{ . }}{{ end }}.
            {{- else }}Its coordinator does not report it, so check that all brokers run.{{ end }}
            {{ range printf "topk(10, sum by (group) (felix_group_lag_records%s) > 0)" $of | query }}Group {{ .Labels.group }} waits. {{ end -}}
            {{ range printf "topk(10, sum by (name) (felix_subscription_lag_records%s) > 0)" $of | query }}Subscription {{ .Labels.name }} waits. {{ end -}}
            Restart its producer, or see `kubectl felix transactions`.
      - alert: FelixBackupStale
        expr: max by (namespace, felix_cluster) (felix_resource_condition{condition="BackedUp",reason=~"Stale|NoCronJob"})
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixbackupstale
          summary: FelixCluster {{ $labels.felix_cluster }} in {{ $labels.namespace }} has no recent backup
          description: The last good backup is older than spec.backup.maxAge. The condition BackedUp of the FelixCluster says why.
      - alert: FelixBackupWarns
        expr: max by (namespace, felix_cluster) (felix_resource_condition{condition="BackedUp",reason="Warning"})
        for: 15m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixbackupwarns
          summary: The backups of FelixCluster {{ $labels.felix_cluster }} in {{ $labels.namespace }} succeed with a warning
          description: The prefix may have the backups of another cluster. The condition BackedUp has the warning.
      - alert: FelixStreamsLost
        expr: max by (namespace, felix_cluster, team) (felix_team_lost_streams or on (namespace, felix_cluster) felix_cluster_lost_streams) > 0
        labels:
          severity: critical
        annotations:
          runbook_url: docs/src/alerts.md#felixstreamslost
          summary: FelixCluster {{ $labels.felix_cluster }} in {{ $labels.namespace }} has lost records of {{ $value }} streams{{ with $labels.team }} of namespace {{ . }}{{ end }}
          description: A volume was probably lost or replaced. A backup may have the records. The condition RecordsKept of each FelixStream says how to accept the loss.
      - alert: FelixConnectionsNearLimit
        expr: max by (namespace, pod) (felix_connections_used_ratio) > 0.8 or max by (namespace, pod) (topk by (namespace, felix_cluster) (2, label_replace(max by (namespace, pod) (felix_connections_used_ratio), "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+")) and on (namespace, felix_cluster) sum by (namespace, felix_cluster) (topk by (namespace, felix_cluster) (2, label_replace(max by (namespace, pod) (felix_connections_used_ratio), "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+"))) > 0.95)
        for: 10m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixconnectionsnearlimit
          summary: '{{ $labels.pod }} in {{ $labels.namespace }} has {{ $value | humanizePercentage }} of the connections and open shards that it can take'
          description: More clients, or those of a broker that fails, may not fit. Run kubectl felix clients to look for a client that opens too many. If the load is real, raise the FelixCluster's memory limit or set config.manyConnections. Near 10,000 connections, raise config.maxConnections too.
      # A crowd that starts at once meets three limits for a moment. With the window of 10m, that alone would raise the alert.
      - alert: FelixClientsRefused
        expr: sum by (namespace, limit) (increase(felix_limit_refusals_total{limit!~"retry|handshakes|unauthenticated|forwarding"}[10m])) > 0 or sum by (namespace, limit) (increase(felix_limit_refusals_total{limit=~"handshakes|unauthenticated|forwarding"}[3m])) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixclientsrefused
          summary: Brokers in {{ $labels.namespace }} refuse clients because of the limit {{ $labels.limit }}
          description: Run kubectl felix clients to look for a client that opens too many connections, publishers or subscriptions. If the load is real, raise the FelixCluster's memory limit or its limits.connectionsPerIdentity.
      # The second part keeps the alert if no stream holds the memory.
      - alert: FelixMemoryShort
        expr: (topk by (namespace, pod, kind) (1, max by (namespace, pod, kind, stream) (felix_stream_memory_bytes)) and on (namespace, pod, kind) rate(felix_memory_short_seconds_total[5m]) > 0.1) or on (namespace, pod, kind) max by (namespace, pod, kind) (rate(felix_memory_short_seconds_total[5m]) > 0.1)
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixmemoryshort
          summary: '{{ $labels.pod }} in {{ $labels.namespace }} lacks memory for {{ $labels.kind }}{{ with $labels.stream }}, and stream {{ . }} holds the most{{ end }}'
          description: The broker refuses or delays work. Its log says how to free that memory. Follow that advice, or raise the FelixCluster's memory limit.
      - alert: FelixConnectionsEvicted
        expr: |-
          sum by (namespace, pod) (
            increase(felix_connections_evicted_total[10m]) > 0
            or felix_connections_evicted_total > 0 and felix_uptime_seconds < 600
            or max_over_time(felix_connections_evicted_total[10m]) > 0 unless felix_connections_evicted_total offset 10m
              and max_over_time(felix_uptime_seconds[10m]) < 600
          )
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixconnectionsevicted
          summary: '{{ $labels.pod }} in {{ $labels.namespace }} has closed connections because it was about to run out of memory'
          description: Their clients connect again. If this repeats, raise the FelixCluster's memory limit or lower its config.memoryBudgetBytes.
      # A single burst ends before the alert fires.
      - alert: FelixUdpPacketsDropped
        expr: sum by (namespace, pod) (increase(felix_udp_receive_dropped_packets_total[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixudppacketsdropped
          summary: The kernel keeps dropping UDP packets for {{ $labels.pod }} in {{ $labels.namespace }}, whose receive buffer is full
          description: >-
            Raise net.core.rmem_max on its node to 8 MiB, or set the chart's nodeTuner.enabled; neither needs a restart. If the
            condition UdpBuffersGranted shows the full size already, raise the broker's CPU limit or udpBuffers.
      # The ratio keeps short-lived certificates silent until their renewal is overdue.
      - alert: FelixCertificateExpires
        expr: felix_tls_certificate_expiry_seconds < 14 * 86400 unless felix_tls_certificate_remaining_ratio > 0.16
        for: 5m
        labels:
          severity: critical
        annotations:
          runbook_url: docs/src/alerts.md#felixcertificateexpires
          summary: The certificate of {{ $labels.pod }} in {{ $labels.namespace }} has {{ $value | humanizeDuration }} left
          description: The certificate should have been renewed by now. Check that the operator runs and that the FelixCluster is not paused. If you use tls.secretName, see the condition CertificateAccepted.
      # The brokers tell while the operator is away. The condition tells once it has replaced the expired certificate.
      - alert: FelixCertificateExpired
        expr: max by (namespace, felix_cluster) (label_replace(felix_tls_certificate_expiry_seconds < 0, "felix_cluster", "$1", "pod", "(.+)-broker-[0-9]+") or felix_resource_condition{condition="CertificateAccepted",reason="Expired"})
        labels:
          severity: critical
        annotations:
          runbook_url: docs/src/alerts.md#felixcertificateexpired
          summary: A certificate of FelixCluster {{ $labels.felix_cluster }} in {{ $labels.namespace }} has expired
          description: Clients that need this certificate cannot connect. If it is your own, renew the Secret of tls.secretName. Otherwise check that the operator runs and that the FelixCluster is not paused.
      - alert: FelixIssuerKeysOld
        expr: felix_issuer_keys_age_seconds > 3600
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixissuerkeysold
          summary: Broker {{ $labels.pod }} in {{ $labels.namespace }} has been unable to fetch the keys of issuer {{ $labels.issuer }} for an hour
          description: >-
            The broker refuses tokens with newer keys, and still accepts keys that were withdrawn. Its log says why. Check url and caConfigMap
            of the issuer, and that the broker can reach it.
      - alert: FelixAuthenticationNotApplied
        expr: max by (namespace, felix_cluster) (felix_cluster_authentication_applied) == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixauthenticationnotapplied
          summary: The brokers of FelixCluster {{ $labels.felix_cluster }} in {{ $labels.namespace }} get no new signing keys or access rules
          description: They will refuse all new tokens once the API server changes its key. The condition AuthenticationApplied says what to do.
      - alert: FelixCaChanging
        expr: max by (namespace, felix_cluster) (felix_cluster_ca_replaced) == 0
        for: 30m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixcachanging
          summary: FelixCluster {{ $labels.felix_cluster }} in {{ $labels.namespace }} has a new CA, and still trusts the old one
          description: Renew all copies of the CA certificate that you made yourself. The condition CaReplaced says how long you have for that, or which broker holds the change up.
      # A schedule exports its last run. No later run follows a benchmark without one, so its alert ends after an hour.
      - alert: FelixBenchmarkFailed
        expr: |-
          max by (namespace, felix_cluster, benchmark, reason) (
            felix_benchmark_passed{schedule="true"} == 0
            or felix_benchmark_passed == 0 and on (namespace, benchmark) time() - felix_benchmark_completion_timestamp_seconds < 3600
          )
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixbenchmarkfailed
          summary: FelixBenchmark {{ $labels.benchmark }} in {{ $labels.namespace }} has failed with the reason {{ $labels.reason }}
          description: >-
            {{ $of := printf "{namespace=%q,benchmark=%q}" $labels.namespace $labels.benchmark -}}
            {{ range printf "topk(10, max by (row, figure) (felix_benchmark_threshold_missed%s) == 1)" $of | query | sortByLabel "row" -}}
            Row "{{ .Labels.row }}" has missed its limit for {{ .Labels.figure }}. {{ end -}}
            `kubectl describe felixbenchmark {{ $labels.benchmark }} -n {{ $labels.namespace }}` has the details.
      # Two hours leave time for a long run, and for others that have their turn. Only a schedule lacks the condition Complete.
      - alert: FelixBenchmarkOverdue
        expr: |-
          group by (namespace, felix_cluster, benchmark) (
            time() - felix_benchmark_next_run_timestamp_seconds > 7200
            or label_replace(felix_resource_condition{kind="FelixBenchmark",condition="Ready",status="False"}, "benchmark", "$1", "name", "(.+)")
              unless on (namespace, name) felix_resource_condition{kind="FelixBenchmark",condition="Complete"}
          )
        for: 15m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixbenchmarkoverdue
          summary: The scheduled runs of FelixBenchmark {{ $labels.benchmark }} in {{ $labels.namespace }} do not start
          description: >-
            Nothing is measured, so a regression would go unnoticed. `kubectl get felixbenchmarks -n {{ $labels.namespace }}` shows
            the schedule and its runs, and kubectl describe says what each waits for.
      # The chart asks for the operator of its own release here. Who loads this file beside several operators adds labels of
      # the one that is meant: another one that works would keep the alert silent.
      - alert: FelixOperatorGone
        expr: absent(felix_operator_leader == 1)
        for: 10m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixoperatorgone
          summary: No Felix operator is working, or Prometheus does not scrape it
          description: The brokers keep serving. But nothing is repaired, certificates are not renewed, and the alerts that need the operator's metrics cannot fire.
      - alert: FelixOperatorFails
        expr: sum by (kind) (rate(felix_operator_reconciles_total{result="error"}[15m])) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixoperatorfails
          summary: The Felix operator keeps failing to reconcile a {{ $labels.kind }}
          description: The conditions of the resource and the operator's log say why.
      - alert: FelixNamespaceUnserved
        expr: felix_operator_unserved_namespaces > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/src/alerts.md#felixnamespaceunserved
          summary: The Felix operator cannot read a namespace that it is to watch
          description: The namespace does not exist, or the operator has no permissions there. The operator's log names the namespace.
