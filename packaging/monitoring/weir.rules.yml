# Alerts for Weir. The scrape job must be called weir, or "weir" below be replaced by its name.
groups:
  - name: weir
    rules:
      - alert: WeirNodeUnhealthy
        expr: up{job="weir"} == 0 or weir_healthy == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is down or unhealthy"
          description: "weir status says why."
      # Prometheus has no target for a pod that waits for its node or volume, so up is not 0 for it.
      - alert: WeirServerOffline
        expr: >-
          max by (job, server) (weir_problem{kind="server_offline"})
          unless on (job) (up{job="weir"} == 0 or weir_healthy == 0)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Server {{ $labels.server }} is offline"
          description: "Start it, and restart no other server before. In Kubernetes, kubectl describe pod says what it waits for."
      - alert: WeirNoServers
        expr: absent(up{job="weir"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus finds no server of Weir"
          description: "In Kubernetes, kubectl describe pod says what the pods wait for. If the servers run, check that the scrape job is called weir."
      - alert: WeirNoMetaLeader
        expr: max by (job) (weir_raft_groups{group="meta", state=~"leader|follower"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A majority of the servers is offline: streams cannot be created or changed"
          description: "Start the servers that are offline. weir status names them."
      - alert: WeirStreamWithoutLeader
        expr: >-
          count by (job) (max by (job, account, stream) (weir_stream_has_leader) == 0)
          unless max by (job) (weir_raft_groups{group="meta", state=~"leader|follower"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} streams accept no messages: a majority of their replicas is offline"
          description: "weir status names them and their servers. Start these. Do not remove them with peer-remove: that deletes streams without another replica."
      - alert: WeirDataLost
        expr: count by (job) (weir_problem{kind=~"stream_lost|data_missing", level="critical"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Streams have lost acknowledged messages"
          description: "weir status names them, and says how to restore them."
      - alert: WeirMessagesLost
        expr: max by (job, account, stream, consumer) (weir_problem{kind="messages_lost"} or weir_problem{kind=~"schedules_lost|origin_gap", level="critical"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.account }} > {{ $labels.stream }} deletes messages that consumer {{ $labels.consumer }} has not processed"
          description: "weir status says how many, and by which limit. Raise it, or start more clients. If the consumer may skip messages, set weir.may_skip."
      - alert: WeirMessagesDropped
        expr: max by (job, account, stream) (weir_problem{kind="messages_dropped", level="critical"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.account }} > {{ $labels.stream }} drops messages for lack of a consumer"
          description: "weir status says how many, and which consumer is missing. Create it again."
      - alert: WeirMessagesLate
        expr: max by (job, account, stream, consumer) (weir_problem{kind=~"messages_late|no_consumer", level="critical"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Messages of {{ $labels.account }} > {{ $labels.stream }} wait too long for {{ or $labels.consumer \"a consumer\" }}"
          description: "weir status says why. Check that the consumer exists, and that its clients are running."
      - alert: WeirClientsRefused
        expr: max by (job, server, account) (weir_problem{kind="clients_refused"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.server }} refuses clients: it or their account is at max_connections"
          description: "Look for a program that leaks connections, or raise the limit."
      - alert: WeirAccountFull
        expr: max by (job, account) (weir_problem{kind="account_full"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Account {{ $labels.account }} is at its limit: its streams refuse messages"
          description: "Purge or delete streams of the account, or raise its limits."
      - alert: WeirPublishesRefused
        expr: max by (job, account, stream) (weir_problem{kind="publishes_refused", level="critical"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.account }} > {{ $labels.stream }} refuses messages"
          description: "The stream or its server is full. weir status says which."
      - alert: WeirOriginLost
        expr: max by (job, account, stream) (weir_problem{kind="origin_lost"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.account }} > {{ $labels.stream }} cannot copy from its origin"
          description: "weir status names the origin and the cause. Restore the origin, or the link to it."
      - alert: WeirLinkDown
        expr: max by (job, server) (weir_problem{kind="link_down"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.server }} cannot reach another cluster or its hub"
          description: "Messages do not cross that link. weir status has the error."
      - alert: WeirDeadLettersNotStored
        expr: max by (job, account, stream, consumer) (weir_problem{kind="letters_not_stored"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Consumer {{ $labels.consumer }} on {{ $labels.account }} > {{ $labels.stream }} cannot store its dead letters"
          description: "Create a stream for the subject of the dead letters, or make room in it. weir status has the cause."
      - alert: WeirMessagesGivenUp
        expr: max by (job, account, stream, consumer) (weir_problem{kind="messages_given_up", level="critical"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Consumer {{ $labels.consumer }} on {{ $labels.account }} > {{ $labels.stream }} gives up many of its messages"
          description: "Read the clients' logs. Pause the consumer until they are fixed."
      - alert: WeirKeysBlocked
        expr: max by (job, account, stream, consumer) (weir_problem{kind="keys_blocked"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Consumer {{ $labels.consumer }} on {{ $labels.account }} > {{ $labels.stream }} has blocked keys"
          description: "weir status names the message that the others wait for. Fix the client, or skip the message."
      - alert: WeirBacklogGrows
        expr: max by (job, account, stream, consumer) (weir_problem{kind="backlog_grows"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Consumer {{ $labels.consumer }} on {{ $labels.account }} > {{ $labels.stream }} falls behind"
          description: "weir status names the rate or limit that holds it back, if one does. Otherwise start more clients, or make them faster."
      - alert: WeirMessagesWait
        expr: >-
          max by (job, account, stream) (weir_stream_oldest_unprocessed_seconds) > 3600
          and max by (job, account, stream) (weir_stream_oldest_unprocessed_seconds)
          - max by (job, account, stream) (weir_stream_oldest_unprocessed_seconds offset 10m) > 120
          unless on (job, account, stream) weir_problem{consumer!="", kind!~"too_many_tenants|new_letters|consumer_mistake"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A message of {{ $labels.account }} > {{ $labels.stream }} has waited {{ $value | humanizeDuration }} for a consumer, and the wait gets longer"
          description: "The console lists consumers by their oldest message. Look at that message: it may fail at every retry, or have a low priority that clients never reach."
      # Like the problem, this begins only in the last quarter of a certificate's lifetime.
      - alert: WeirCertificateExpires
        expr: >-
          min by (job, subject) (weir_certificate_expiry_timestamp_seconds
          unless weir_certificate_expiry_timestamp_seconds - time() > weir_certificate_lifetime_seconds / 4)
          - time() < 7 * 86400
          unless on (job) weir_problem{kind="certificate", level="critical"}
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subject }} expires in {{ $value | humanizeDuration }}"
          description: "New connections will fail. weir status names the files. Replace them and reload the servers."
      - alert: WeirDamageOnDisk
        expr: increase(weir_store_damaged_records_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} read damaged data ({{ $labels.part }})"
          description: "The log names the file. Replace the disk. Other replicas fill the new one."
      - alert: WeirDiskFilling
        expr: max by (job, instance) (weir_problem{kind="storage_low"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs out of disk space"
          description: "nats stream report shows the largest streams. Give them a max_age or max_bytes, or the server a larger disk."
      - alert: WeirDiskFull
        expr: weir_store_full > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses messages: its disk is nearly full"
          description: "nats stream report shows the largest streams. Purge or delete some, or give the server a larger disk."
      - alert: WeirReplicaMissing
        expr: >-
          count by (job) (max by (job, account, stream) (weir_stream_replicas_unavailable) > 0
          or max by (job, account, stream) (weir_stream_replica_lag_entries) > 10000)
          unless on (job) (up{job="weir"} == 0 or weir_healthy == 0 or weir_problem{kind="server_offline"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} streams have a replica that is offline or far behind"
          description: "nats stream report names them. If one more server fails, these streams may stop."
      - alert: WeirBackupsFail
        expr: count by (job) (time() - max by (job, account, stream) (weir_stream_unsaved_since_timestamp_seconds > 0) > 3600)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} streams have had no complete backup for an hour"
          description: "weir status names them and says why. Without an error, the first backup of a large stream may still run."
      - alert: WeirDiskSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(weir_raftlog_fsync_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One sync in a hundred on {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
          description: "Every ack waits for a sync. Find out what else uses the disk, or use a faster one."
      - alert: WeirLeaderChanges
        expr: increase(weir_raft_leader_changes_total{group="meta"}[15m]) >= 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The cluster keeps changing its leader"
          description: "A server does not answer within a second. Check its network, disk and processor."
      - alert: WeirConsumersStuck
        expr: sum by (job, account, stream) (weir_stream_consumers{state=~"no_client|acks_full|redelivering"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} consumers of {{ $labels.account }} > {{ $labels.stream }} are stalled"
          description: "weir status names them. Either no client asks for messages, so start one, or clients do not acknowledge them, or too many wait for retries."
      - alert: WeirSlowClients
        expr: increase(weir_slow_clients_total[10m]) > 0 or on (job, instance) weir_problem{kind="slow_clients"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} disconnects slow clients"
          description: "nats server report connections --state closed names them."
      # The last two rules cover every problem that has no rule above, also those of later releases.
      # WeirNodeUnhealthy speaks for an unhealthy server.
      - alert: WeirCriticalProblem
        expr: >-
          count by (job, kind) (weir_problem{level="critical",
          kind!~"server_offline|link_down|disk_full|stream_offline|stream_leaderless|stream_lost|data_missing",
          kind!~"account_full|publishes_refused|origin_lost|origin_gap|schedules_lost|backups_fail",
          kind!~"messages_lost|messages_dropped|messages_late|no_consumer|clients_refused|slow_clients|storage_low",
          kind!~"letters_not_stored|messages_given_up|keys_blocked|backlog_grows|consumer_stalled|consumer_unused"}
          unless on (job, instance) weir_healthy == 0)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Weir has a critical problem: {{ $labels.kind }}"
          description: "weir status says where, why, and what to do."
      - alert: WeirProblem
        expr: >-
          count by (job, kind) (weir_problem{level="warning",
          kind!~"server_offline|link_down|disk_full|stream_offline|stream_leaderless",
          kind!~"account_full|origin_lost|backups_fail",
          kind!~"messages_lost|clients_refused|slow_clients|storage_low|certificate",
          kind!~"letters_not_stored|keys_blocked|backlog_grows|consumer_stalled|consumer_unused"}
          unless on (job, instance) weir_healthy == 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Weir needs attention: {{ $labels.kind }}"
          description: "weir status says where, why, and what to do."
