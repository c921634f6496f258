# Use one job per cluster, with a name that starts with "cache". The label cache_alert is the name of the built-in alert
# for the same condition. Rules that query cache_alert_active forward conditions that only a node can detect.
groups:
  - name: cache
    rules:
      # In Kubernetes, the up series of a deleted pod disappears instead of dropping to 0. The other nodes then report the
      # failure, with the name of the node if they know it. A peer without replicas may stop at any time, so it counts only after a day.
      - alert: NodeDown
        expr: '(up{job=~"cache.*"} == 0 unless on (job, instance) max_over_time(cache_node_kind{kind="no_replicas"}[1d])) or (max by (job, subject) (cache_alert_active{alert=~"node_silent:.*"}) == 1 unless on (job) (up{job=~"cache.*"} == 0 unless on (job, instance) max_over_time(cache_node_kind{kind="no_replicas"}[1d]))) or (max by (job) (cache_nodes{state="failed"}) > 0 unless on (job) ((up{job=~"cache.*"} == 0 unless on (job, instance) max_over_time(cache_node_kind{kind="no_replicas"}[1d])) or cache_alert_active{alert=~"node_silent:.*"} == 1))'
        for: 30s
        labels: {severity: page, cache_alert: node_silent}
        annotations:
          summary: '{{ or $labels.subject $labels.instance `A node` }} is down'
          description: 'Run cachectl doctor. Start the node if it is not running. If it is permanently lost, remove it with cachectl remove.'
      # A shard whose replicas are all down has no series, so the rule also counts shards. If all pods are gone, no series
      # remain. That case pages for one day, even if the cluster was deleted on purpose.
      - alert: ShardWithoutLeader
        expr: 'max by (job, shard) (cache_raft_has_leader) == 0 or max by (job) (cache_shards) > count by (job) (count by (job, shard) (cache_raft_has_leader)) or (max by (job) (max_over_time(cache_shards[1d])) unless on (job) cache_shards)'
        for: 10s
        labels: {severity: page, cache_alert: no_leader}
        annotations:
          summary: 'Some shards have no leader and serve only stale reads'
          description: 'Run cachectl doctor, and start the nodes that are down.'
      - alert: Errors
        expr: 'sum by (job) (rate(cache_operations_total{outcome=~"unavailable|indeterminate|overloaded|no_space|corrupt|other"}[5m])) / sum by (job) (rate(cache_operations_total[5m])) > 0.01'
        for: 5m
        labels: {severity: page, cache_alert: errors}
        annotations:
          summary: '{{ $value | humanizePercentage }} of operations fail with server-side errors'
          description: 'Run cachectl doctor.'
      - alert: DiskFull
        expr: 'max by (job, node) (cache_storage_disk_free_bytes < cache_storage_disk_reserve_bytes) or max by (job, node) (cache_alert_active{alert="disk_space"}) == 1'
        for: 1m
        labels: {severity: page, cache_alert: disk_space}
        annotations:
          summary: '{{ $labels.node }} is rejecting writes because its disk is full'
          description: 'Free disk space or delete data. Writes resume automatically.'
      - alert: DiskFullIn4h
        expr: 'predict_linear(cache_storage_disk_free_bytes[1h], 4 * 3600) < cache_storage_disk_reserve_bytes and cache_uptime_seconds > 1800'
        for: 15m
        labels: {severity: ticket, cache_alert: disk_filling}
        annotations:
          summary: 'The disk of {{ $labels.node }} will be full within four hours'
          description: 'Free disk space or add a node.'
      - alert: UnderReplicated
        expr: 'max by (job) (cache_under_replicated_shards) > 0'
        for: 5m
        labels: {severity: ticket, cache_alert: under_replicated}
        annotations:
          summary: '{{ $value }} shards are under-replicated'
          description: 'Start the missing nodes or add a node.'
      - alert: ZoneHoldsQuorum
        expr: 'max by (job) (cache_zone_dependent_shards) > 0'
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value }} shards would lose quorum with a single zone'
          description: 'Spread the nodes over at least three zones. With only two sites, use a standby.'
      - alert: RegroupWaits
        expr: 'max by (job) (cache_regroup_waiting_seconds) > 600'
        labels: {severity: ticket}
        annotations:
          summary: 'Shards cannot be regrouped'
          description: 'Run cachectl doctor for the reason.'
      - alert: CopiesSlow
        expr: 'max by (job, node, subject) (cache_alert_active{alert="copies_slow"}) == 1'
        labels: {severity: ticket, cache_alert: copies_slow}
        annotations:
          summary: '{{ $labels.node }} has been transferring snapshots for 30 minutes, and some shards are still under-replicated'
          description: 'Run cachectl doctor to find the bottleneck.'
      # Nodes are scraped at different times, so each replica is compared with the others' position one minute ago.
      - alert: ReplicaBehind
        expr: 'max by (job, shard) (cache_raft_applied_index offset 1m) - on (job, shard) group_right () cache_raft_applied_index > 10000'
        for: 2m
        labels: {severity: ticket, cache_alert: replica_behind}
        annotations:
          summary: 'The replica of shard {{ $labels.shard }} on {{ $labels.node }} lags by {{ $value }} log entries'
          description: 'Check the disk, CPU and network of the node.'
      # The built-in alert also covers write stalls caused by flushes and compactions.
      - alert: FsyncSlow
        expr: '(sum by (job, node) (increase(cache_disk_sync_duration_seconds_count{file=~"wal|raftlog"}[5m])) - sum by (job, node) (increase(cache_disk_sync_duration_seconds_bucket{file=~"wal|raftlog", le="0.268435456"}[5m])) >= 5) / sum by (job, node) (increase(cache_disk_sync_duration_seconds_count{file=~"wal|raftlog"}[5m])) > 0.01 or max by (job, node) (cache_alert_active{alert="slow_disk"}) == 1'
        for: 5m
        labels: {severity: ticket, cache_alert: slow_disk}
        annotations:
          summary: 'A slow disk is delaying writes on {{ $labels.node }}'
          description: 'Check the disk and other processes that use it.'
      - alert: DiskHangs
        expr: 'max by (job, node, subject) (cache_alert_active{alert="disk_hangs"}) == 1'
        for: 1m
        labels: {severity: page, cache_alert: disk_hangs}
        annotations:
          summary: 'The disk of {{ $labels.node }} is not responding'
          description: 'Check the disk and the kernel log. The node recovers automatically when the disk responds.'
      - alert: ApplyBusy
        expr: 'max by (job, node, subject) (cache_alert_active{alert="apply_busy"}) == 1'
        labels: {severity: ticket, cache_alert: apply_busy}
        annotations:
          summary: '{{ $labels.node }} cannot apply writes as fast as they arrive'
          description: 'Use larger batches or faster CPUs. If a cluster has idle cores, add Raft groups with cachectl regroup.'
      # The latency rules count samples above a bucket bound: more than 1%, and at least five. histogram_quantile interpolates,
      # and would report 133 ms for operations that all take 70 ms. To change a limit, choose another value of le.
      - alert: WritesSlow
        expr: '(sum by (job, node, op) (increase(cache_operation_duration_seconds_count{op=~"put|delete|multiput"}[5m])) - sum by (job, node, op) (increase(cache_operation_duration_seconds_bucket{op=~"put|delete|multiput", le="0.134217728"}[5m])) >= 5) / sum by (job, node, op) (increase(cache_operation_duration_seconds_count{op=~"put|delete|multiput"}[5m])) > 0.01'
        for: 5m
        labels: {severity: ticket, cache_alert: writes_slow}
        annotations:
          summary: '{{ $value | humanizePercentage }} of {{ $labels.op }} operations on {{ $labels.node }} take longer than 134 ms'
          description: 'Run cachectl slow to see where the time is spent.'
      - alert: ReadsSlow
        expr: '(sum by (job, node, op) (increase(cache_operation_duration_seconds_count{op=~"get|multiget"}[5m])) - sum by (job, node, op) (increase(cache_operation_duration_seconds_bucket{op=~"get|multiget", le="0.134217728"}[5m])) >= 5) / sum by (job, node, op) (increase(cache_operation_duration_seconds_count{op=~"get|multiget"}[5m])) > 0.01'
        for: 5m
        labels: {severity: ticket, cache_alert: reads_slow}
        annotations:
          summary: '{{ $value | humanizePercentage }} of {{ $labels.op }} operations on {{ $labels.node }} take longer than 134 ms'
          description: 'Run cachectl slow to see where the time is spent.'
      # Planned transfers, as in a rolling restart or a drill, do not count.
      - alert: LeadersMove
        expr: 'max by (job) (cache_alert_active{alert="leaders_move"}) == 1'
        labels: {severity: ticket, cache_alert: leaders_move}
        annotations:
          summary: 'Shard leaders keep changing'
          description: 'Check for network problems and overloaded disks or CPUs.'
      - alert: ClockOffset
        expr: 'abs(cache_clock_offset_seconds) > 0.25'
        for: 1m
        labels: {severity: ticket, cache_alert: clock_offset}
        annotations:
          summary: 'The clocks of {{ $labels.node }} and {{ $labels.peer }} differ by {{ $value | humanizeDuration }}'
          description: 'Check time synchronization on both nodes, for example with chronyc tracking.'
      # The nodes know the upload interval, so they decide which lag is too much. The rule has no delay of its own, because
      # the history that bridges the outage is running out.
      - alert: ArchiveBehind
        expr: 'max by (job) (cache_alert_active{alert="archive_behind"}) == 1'
        labels: {severity: page, cache_alert: archive_behind}
        annotations:
          summary: 'The continuous backup is failing or behind'
          description: 'Run cachectl archive status. Fix the store or its credentials before the history runs out.'
      - alert: StandbyBehind
        expr: 'max by (job) (cache_alert_active{alert="standby_behind"}) == 1'
        labels: {severity: page, cache_alert: standby_behind}
        annotations:
          summary: 'The standby has stopped or is behind'
          description: 'Run cachectl standby status on it, and cachectl archive status on the primary.'
      - alert: SiteSuperseded
        expr: 'max by (job) (cache_alert_active{alert="site_superseded"}) == 1'
        labels: {severity: page, cache_alert: site_superseded}
        annotations:
          summary: 'Another site was promoted in place of this one'
          description: 'Move the clients to the new primary, list the lost writes with cachectl standby lost, and rebuild this site as a standby.'
      - alert: SiteConflict
        expr: 'max by (job) (cache_alert_active{alert="site_conflict"}) == 1'
        labels: {severity: page, cache_alert: site_conflict}
        annotations:
          summary: 'Another site may accept writes too'
          description: 'Run cachectl doctor on both sites. Stop the old primary or its clients until the alert clears.'
      - alert: SiteLostWrites
        expr: 'max by (job) (cache_alert_active{alert="site_lost_writes"}) == 1'
        labels: {severity: page, cache_alert: site_lost_writes}
        annotations:
          summary: 'A restored site has discarded acknowledged writes'
          description: 'List them with cachectl standby lost, and retry them.'
      - alert: ArchiveLagBound
        expr: 'max by (job) (cache_alert_active{alert="archive_lag_bound"}) == 1'
        labels: {severity: page, cache_alert: archive_lag_bound}
        annotations:
          summary: 'The bound on loss stops the writes, or soon will'
          description: 'Run cachectl archive status. Repair the archive, promote the standby, or suspend the bound.'
      - alert: ArchiveLagUnbounded
        expr: 'max by (job) (cache_alert_active{alert="archive_lag_unbounded"}) == 1'
        labels: {severity: ticket, cache_alert: archive_lag_unbounded}
        annotations:
          summary: 'The bound on loss is not in force'
          description: 'Do not force the standby. Run cachectl doctor on the primary.'
      - alert: StandbySilent
        expr: 'max by (job) (cache_alert_active{alert="standby_silent"}) == 1'
        labels: {severity: ticket, cache_alert: standby_silent}
        annotations:
          summary: 'No standby follows the primary'
          description: 'Start the standby, or run cachectl doctor on it.'
      - alert: StandbyUnready
        expr: 'max by (job) (cache_alert_active{alert="standby_unready"}) == 1'
        labels: {severity: ticket, cache_alert: standby_unready}
        annotations:
          summary: 'The standby could not take over'
          description: 'Run cachectl doctor on it. Every node needs the master key, and write access to both archives.'
      - alert: ArchiveConflict
        expr: 'max by (job) (cache_alert_active{alert="archive_conflict"}) == 1'
        labels: {severity: page, cache_alert: archive_conflict}
        annotations:
          summary: 'A copy of the cache has written to its archive'
          description: 'Stop the copy or give it another archive. Then run cachectl archive base on the original.'
      - alert: ArchiveDamaged
        expr: 'max by (job) (cache_alert_active{alert="archive_damaged"}) == 1'
        labels: {severity: page, cache_alert: archive_damaged}
        annotations:
          summary: 'The continuous backup has lost objects'
          description: 'Look for a lifecycle rule or an unmounted share. Then run cachectl archive base.'
      - alert: ArchiveGap
        expr: 'max by (job) (cache_alert_active{alert="archive_gap"}) == 1'
        labels: {severity: ticket, cache_alert: archive_gap}
        annotations:
          summary: 'The continuous backup has a gap that cannot be restored'
          description: 'Check with cachectl archive status that a new base backup has finished. Keep more history to bridge longer outages.'
      - alert: ArchivePruning
        expr: 'max by (job) (cache_alert_active{alert="archive_pruning"}) == 1'
        for: 10m
        labels: {severity: ticket, cache_alert: archive_pruning}
        annotations:
          summary: 'Old objects cannot be deleted from the archive'
          description: 'Allow deletes in the bucket or directory. Until then, the archive keeps growing.'
      # A node forgets manual backups when it restarts, so the rule looks back two days. A base backup in the archive counts too.
      - alert: BackupOld
        expr: 'time() - max by (job) (max_over_time(cache_backup_last_success_timestamp_seconds[2d])) > 26 * 3600 and max by (job) (cache_uptime_seconds) > 26 * 3600 unless time() - max by (job) (max_over_time(cache_archive_last_base_timestamp_seconds[2d])) <= 26 * 3600 or max by (job) (cache_alert_active{alert="backup_old"}) == 1'
        for: 10m
        labels: {severity: ticket, cache_alert: backup_old}
        annotations:
          summary: 'A scheduled backup is overdue, or the last backup is more than 26 hours old'
          description: 'Check the log for backup errors, then run cachectl backup --verify. Add --roles if your scheduled backups include roles.'
      - alert: BackupKeys
        expr: 'max by (job, node, subject) (cache_alert_active{alert="backup_keys"}) == 1'
        for: 1h
        labels: {severity: ticket, cache_alert: backup_keys}
        annotations:
          summary: 'Some nodes cannot decrypt the newest backup of {{ $labels.node }}'
          description: 'Run cachectl doctor to list them. Create a new backup when all nodes are up.'
      - alert: MasterKey
        expr: 'max by (job, node, subject) (cache_alert_active{alert="master_key"}) == 1'
        labels: {severity: page, cache_alert: master_key}
        annotations:
          summary: '{{ $labels.node }} cannot use its master key and would fail to restart'
          description: 'Do not stop the node. Restore the key or the key service. If the key is lost, replace it and run cachectl rotate-keys.'
      - alert: FileRepaired
        expr: 'max by (job, node, subject) (cache_alert_active{alert="file_repaired"}) == 1'
        labels: {severity: ticket, cache_alert: file_repaired}
        annotations:
          summary: '{{ $labels.node }} rewrote a deleted or corrupt file'
          description: 'Exclude the data directory from cleanup and log rotation jobs. If there are none, check the disk.'
      - alert: CertificateExpires
        expr: 'max by (job, node, subject) (cache_alert_active{alert="certificate_expires"}) == 1'
        for: 5m
        labels: {severity: ticket, cache_alert: certificate_expires}
        annotations:
          summary: 'The certificate of {{ $labels.node }} or of its CA expires soon or has expired'
          description: 'Renew the certificate. The node reloads replaced files within a minute.'
      - alert: CertificateUnused
        expr: 'max by (job, node, subject) (cache_alert_active{alert="certificate_unused"}) == 1'
        for: 10m
        labels: {severity: ticket, cache_alert: certificate_unused}
        annotations:
          summary: '{{ $labels.node }} cannot load a new certificate'
          description: 'Run cachectl doctor for the reason. Then fix the files or restore the certificate provider.'
      - alert: APICertificateExpires
        expr: 'max by (job, node, subject) (cache_alert_active{alert="api_certificate_expires"}) == 1'
        for: 5m
        labels: {severity: ticket, cache_alert: api_certificate_expires}
        annotations:
          summary: 'The API certificate of {{ $labels.node }} expires soon or has expired'
          description: 'Renew the certificate and replace its files. The server reloads them within a minute, without a restart.'
      - alert: APICertificateUnused
        expr: 'max by (job, node, subject) (cache_alert_active{alert="api_certificate_unused"}) == 1'
        for: 10m
        labels: {severity: ticket, cache_alert: api_certificate_unused}
        annotations:
          summary: '{{ $labels.node }} cannot load a new API certificate'
          description: 'Install a matching certificate and key for this server. Until then, do not restart it.'
      - alert: IdentitiesInvalid
        expr: 'max by (job, node, subject) (cache_alert_active{alert="identities_invalid"}) == 1'
        for: 5m
        labels: {severity: ticket, cache_alert: identities_invalid}
        annotations:
          summary: '{{ $labels.node }} cannot reload its identities'
          description: 'Correct the file, which is reloaded within 10 seconds. Until then, do not restart the server.'
      - alert: IssuerUnreachable
        expr: 'max by (job, node, subject) (cache_alert_active{alert="issuer_unreachable"}) == 1'
        for: 5m
        labels: {severity: ticket, cache_alert: issuer_unreachable}
        annotations:
          summary: '{{ $labels.node }} cannot fetch the signing keys of an OIDC issuer'
          description: 'Check the issuer, and its ca_file and token_file in the identities file.'
      - alert: CRLMissing
        expr: 'max by (job, node, subject) (cache_alert_active{alert="crl_missing"}) == 1'
        for: 5m
        labels: {severity: ticket, cache_alert: crl_missing}
        annotations:
          summary: '{{ $labels.node }} has no revocation list of a client CA'
          description: 'Add the CA to ca_file and its revocation list to crl_file.'
      - alert: CRLOutdated
        expr: 'max by (job, node, subject) (cache_alert_active{alert="crl_outdated"}) == 1'
        for: 5m
        labels: {severity: ticket, cache_alert: crl_outdated}
        annotations:
          summary: 'A revocation list of {{ $labels.node }} is out of date'
          description: 'Replace crl_file with the current list.'
      - alert: ClientCAShared
        expr: 'max by (job, node, subject) (cache_alert_active{alert="client_ca_shared"}) == 1'
        for: 5m
        labels: {severity: ticket, cache_alert: client_ca_shared}
        annotations:
          summary: 'Client certificates of {{ $labels.node }} are also valid between nodes'
          description: 'Use a separate CA for clients, or set --require-node-id.'
      - alert: RedisRefusals
        expr: 'max by (job, node, subject) (cache_alert_active{alert="redis_refusals"}) == 1'
        labels: {severity: ticket, cache_alert: redis_refusals}
        annotations:
          summary: '{{ $labels.node }} keeps refusing Redis commands that exceed a limit'
          description: 'A queue may be stuck. The server log names the command and the limit.'
      - alert: CallbackHangs
        expr: 'max by (job, node, subject) (cache_alert_active{alert="callback_hangs"}) == 1'
        for: 5m
        labels: {severity: ticket, cache_alert: callback_hangs}
        annotations:
          summary: 'The logger or alert callback of {{ $labels.node }} is blocked'
          description: 'The node is serving, but log lines or alerts are delayed and may be dropped. Check the log collector.'
      - alert: TokenEnds
        expr: 'max by (job, node, subject) (cache_alert_active{alert="token_ends"}) == 1'
        labels: {severity: ticket, cache_alert: token_ends}
        annotations:
          summary: 'A token in use on {{ $labels.node }} expires soon or has expired'
          description: 'Run cachectl alerts to identify it, and issue a replacement with cachectl token.'
      - alert: RequestIDsDropped
        expr: 'max by (job, node, subject) (cache_alert_active{alert="request_ids_dropped"}) == 1'
        labels: {severity: ticket, cache_alert: request_ids_dropped}
        annotations:
          summary: '{{ $labels.node }} drops request IDs before their retention ends'
          description: 'A late retry is applied again. Remove or raise --request-ids-per-shard.'
      - alert: RequestIDsFilling
        expr: 'max by (job, node, subject) (cache_alert_active{alert="request_ids_filling"}) == 1'
        labels: {severity: ticket, cache_alert: request_ids_filling}
        annotations:
          summary: 'Request IDs take a quarter of the disk of {{ $labels.node }}'
          description: 'At half of it, writes with a new ID are rejected. Add disk space, or lower the retention.'
      - alert: WatchBehind
        expr: 'max by (job, node, subject) (cache_alert_active{alert="watch_behind"}) == 1'
        labels: {severity: ticket, cache_alert: watch_behind}
        annotations:
          summary: 'A watcher on {{ $labels.node }} is about to miss changes'
          description: 'Speed up the watcher or narrow its range. Until then, increase --history-retention.'
      - alert: VersionsDiffer
        expr: 'count by (job) (count by (job, version, revision) (cache_build_info)) > 1'
        for: 2h
        labels: {severity: ticket}
        annotations:
          summary: 'The nodes run {{ $value }} different versions'
          description: 'Complete or roll back the rolling upgrade.'
      - alert: Restarts
        expr: 'max by (job, node) (resets(cache_uptime_seconds[15m])) > 2'
        labels: {severity: page}
        annotations:
          summary: '{{ $labels.node }} restarted {{ $value }} times in 15 minutes'
          description: 'Check its log for the reason. A failing disk is a common cause.'
      - alert: StorageFailed
        expr: 'max by (job, node, subject) (cache_alert_active{alert="storage_failed"}) == 1'
        labels: {severity: page, cache_alert: storage_failed}
        annotations:
          summary: 'The disk of {{ $labels.node }} has failed, and the node has stopped serving'
          description: 'Replace the disk and start the node with an empty data directory. On a standalone node, restore a backup.'
      - alert: NoMajority
        expr: 'max by (job, node, subject) (cache_alert_active{alert="no_majority"}) == 1'
        labels: {severity: page, cache_alert: no_majority}
        annotations:
          summary: '{{ $labels.node }} cannot reach a quorum of the nodes that manage the cluster'
          description: 'Run cachectl doctor, and start the nodes that are down.'
      - alert: NotAMember
        expr: 'max by (job, node, subject) (cache_alert_active{alert="not_a_member"}) == 1'
        labels: {severity: ticket, cache_alert: not_a_member}
        annotations:
          summary: '{{ $labels.node }} is no longer a cluster member'
          description: 'Check its log for the reason. To rejoin, start it with an empty data directory.'
      - alert: OtherCluster
        expr: 'max by (job, node, subject) (cache_alert_active{alert="other_cluster"}) == 1'
        labels: {severity: page, cache_alert: other_cluster}
        annotations:
          summary: 'A node of another cluster responds at the address of {{ $labels.subject }}'
          description: 'Its clients see other data. Stop it, move its data directory away, and start it with the other members as seeds.'
      - alert: SeedOutside
        expr: 'max by (job, node, subject) (cache_alert_active{alert="seed_outside"}) == 1'
        labels: {severity: page, cache_alert: seed_outside}
        annotations:
          summary: 'The seed {{ $labels.subject }} of {{ $labels.node }} is a standalone server or belongs to another cluster'
          description: 'Its clients see other data. If it has lost its disk, move its data directory away and start it with seeds. Otherwise correct the seeds.'
      - alert: NodeIsolated
        expr: 'max by (job, node, subject) (cache_alert_active{alert="node_isolated"}) == 1'
        for: 30s
        labels: {severity: page, cache_alert: node_isolated}
        annotations:
          summary: '{{ $labels.node }} cannot reach most other nodes'
          description: 'Run cachectl doctor on the other nodes. If they are running, do not restart them: check DNS, routes and firewall rules.'
      - alert: OutOfDescriptors
        expr: 'max by (job, node, subject) (cache_alert_active{alert="out_of_descriptors"}) == 1'
        for: 30s
        labels: {severity: page, cache_alert: out_of_descriptors}
        annotations:
          summary: '{{ $labels.node }} is out of file descriptors'
          description: 'Find what holds them, or raise the limit. The node recovers automatically.'
      - alert: ConnectionsRefused
        expr: 'max by (job, node, subject) (cache_alert_active{alert="connections_refused"}) == 1'
        labels: {severity: ticket, cache_alert: connections_refused}
        annotations:
          summary: '{{ $labels.node }} refuses client connections to save file descriptors'
          description: 'Find the client that holds too many connections, or raise the descriptor limit.'
      - alert: LinkDown
        expr: 'max by (job, node, subject) (cache_alert_active{alert="link_down"}) == 1'
        labels: {severity: ticket, cache_alert: link_down}
        annotations:
          summary: '{{ $labels.node }} and {{ $labels.subject }} cannot reach each other directly'
          description: 'Check the routes, firewalls and switches between them. Their requests are relayed through another node in the meantime.'
      - alert: LinkMTU
        expr: 'max by (job, node, subject) (cache_alert_active{alert="link_mtu"}) == 1'
        labels: {severity: ticket, cache_alert: link_mtu}
        annotations:
          summary: 'Large messages between {{ $labels.node }} and {{ $labels.subject }} are being dropped'
          description: 'Lower the MTU of the nodes to that of the switches and tunnels between them, or allow ICMP.'
      - alert: NodeSlow
        expr: 'max by (job, node, subject) (cache_alert_active{alert="slow_node"}) == 1'
        labels: {severity: ticket, cache_alert: slow_node}
        annotations:
          summary: '{{ $labels.node }} is much slower than its peers: {{ $labels.subject }}'
          description: 'The node gives up its leaderships automatically. Send its clients to other nodes and run cachectl doctor.'
      - alert: OptionsIgnored
        expr: 'max by (job, node, subject) (cache_alert_active{alert="options_ignored"}) == 1'
        labels: {severity: ticket, cache_alert: options_ignored}
        annotations:
          summary: 'The options of {{ $labels.node }} differ from the cluster settings'
          description: 'Change the options of the node, or change the cluster settings with cachectl settings.'
      - alert: DataDamaged
        expr: 'max by (job, node, subject) (cache_alert_active{alert="data_damaged"}) == 1'
        labels: {severity: page, cache_alert: data_damaged}
        annotations:
          summary: 'A data file on {{ $labels.node }} is corrupt'
          description: 'Check the disk. If the alert persists and other nodes have replicas of its shards, start the node with an empty data directory. Otherwise, restore a backup.'
      - alert: ReplicaOutvoted
        expr: 'max by (job, node, subject) (cache_alert_active{alert="replica_outvoted"}) == 1'
        labels: {severity: page, cache_alert: replica_outvoted}
        annotations:
          summary: 'A replica on {{ $labels.node }} differs from the majority'
          description: 'Run cachectl compare and check the listed keys. Then save the data directory and start the node with an empty one.'
      - alert: ReplicasDiffer
        expr: 'max by (job, node, subject) (cache_alert_active{alert="replicas_differ"}) == 1'
        labels: {severity: page, cache_alert: replicas_differ}
        annotations:
          summary: 'A replica on {{ $labels.node }} differs from another, and neither has a majority'
          description: 'Keep all data directories and start the nodes that are down. Run cachectl compare to list the keys.'
      - alert: ReplicaUnchecked
        expr: 'max by (job, node, subject) (cache_alert_active{alert="replica_unchecked"}) == 1'
        labels: {severity: ticket, cache_alert: replica_unchecked}
        annotations:
          summary: 'A replica on {{ $labels.node }} has not been compared with the others for three days'
          description: 'Run cachectl compare, which also reports why a replica is skipped.'
      - alert: ReplicaDamaged
        expr: 'max by (job, node, subject) (cache_alert_active{alert="replica_damaged"}) == 1'
        labels: {severity: page, cache_alert: replica_damaged}
        annotations:
          summary: 'The replica of group {{ $labels.subject }} on {{ $labels.node }} is corrupt and cannot be replaced'
          description: 'Start the other nodes that have replicas of its shards, if they are down.'
      - alert: AuditFailed
        expr: 'max by (job, node, subject) (cache_alert_active{alert="audit_failed"}) == 1'
        labels: {severity: page, cache_alert: audit_failed}
        annotations:
          summary: '{{ $labels.node }} cannot write its audit log'
          description: 'Make the audit directory writable.'
      - alert: AuditMissing
        expr: 'max by (job, node, subject) (cache_alert_active{alert="audit_missing"}) == 1'
        labels: {severity: ticket, cache_alert: audit_missing}
        annotations:
          summary: '{{ $labels.node }} lacks the audit log that the other nodes keep'
          description: 'Restart the node with the audit options of the nodes that hold the data.'
      - alert: HotKey
        expr: 'max by (job, node, subject) (cache_alert_active{alert="hot_key"}) == 1'
        labels: {severity: ticket, cache_alert: hot_key}
        annotations:
          summary: 'One key receives a large share of the operations on {{ $labels.node }}'
          description: 'Run cachectl hot to identify it, and spread its load over several keys.'
      - alert: UnusualLatency
        expr: 'max by (job, node, subject) (cache_alert_active{alert="unusual_latency"}) == 1'
        labels: {severity: ticket, cache_alert: unusual_latency}
        annotations:
          summary: '{{ $labels.subject }} latency on {{ $labels.node }} is much higher than in recent hours'
          description: 'Check for changes in clients, value sizes or disk performance.'
      - alert: UnusualRate
        expr: 'max by (job, node, subject) (cache_alert_active{alert="unusual_rate"}) == 1'
        labels: {severity: ticket, cache_alert: unusual_rate}
        annotations:
          summary: 'The rate of {{ $labels.subject }} on {{ $labels.node }} is far above or below that of recent hours'
          description: 'Check for changes in clients.'
      - alert: UpgradePending
        expr: 'max by (job, node, subject) (cache_alert_active{alert="upgrade_pending"}) == 1'
        labels: {severity: ticket, cache_alert: upgrade_pending}
        annotations:
          summary: 'The upgrade of {{ $labels.node }} has not been finalized for 14 days'
          description: 'Run cachectl upgrade finalize once you no longer need to roll back.'
      - alert: IndexUnfinished
        expr: 'max by (job, node, subject) (cache_alert_active{alert="index_unfinished"}) == 1'
        labels: {severity: ticket, cache_alert: index_unfinished}
        annotations:
          summary: 'An index has been waiting for its build for over an hour'
          description: 'Run cachectl tables to find the index, then call Build on its table.'
      - alert: VersionsAhead
        expr: 'max by (job, node, subject) (cache_alert_active{alert="versions_ahead"}) == 1'
        labels: {severity: ticket, cache_alert: versions_ahead}
        annotations:
          summary: 'Versions on {{ $labels.node }} are ahead of real time after a clock jump'
          description: 'The node catches up automatically. Check that all clocks are synchronized.'
