# Made by: streambus telemetry alerts. The scrape job is called streambus.
groups:
  - name: streambus
    rules:
      - alert: StreambusNodeDown
        expr: "up{job=\"streambus\"} == 0"
        for: 1m
        annotations:
          summary: "The node does not answer. streambus cluster describe shows what the others miss"
      - alert: StreambusNoController
        expr: "sum(streambus_active_controller) != 1"
        for: 1m
        annotations:
          summary: "No controller is active: metadata can't change. More than half of the voters must run and reach each other"
      - alert: StreambusPartitionsOffline
        expr: "sum(streambus_cluster_offline_partitions) > 0"
        for: 1m
        annotations:
          summary: "These partitions can be neither written nor read. streambus topic describe --unavailable-partitions names them; start the brokers that have their replicas"
      - alert: StreambusPartitionsBelowMinISR
        expr: "sum(streambus_under_min_isr_partitions) > 0"
        for: 1m
        annotations:
          summary: "Producers with acks=all are refused. Start the brokers whose replicas are missing"
      - alert: StreambusPartitionsUnderReplicated
        expr: "sum(streambus_under_replicated_partitions) > 0"
        for: 10m
        annotations:
          summary: "Replicas are not in sync. A restart causes this for a short time; if it stays, a broker is down or too slow"
      - alert: StreambusDiskFailed
        expr: "streambus_offline_replicas > 0 or streambus_offline_directories > 0"
        annotations:
          summary: "A disk has failed. The node's log has the reason"
      - alert: StreambusDiskFull
        expr: "streambus_log_full == 1"
        annotations:
          summary: "The disk is full, so producers are refused. Free space, or lower retention"
      - alert: StreambusDiskFillsUp
        expr: "predict_linear(streambus_directory_free_bytes[6h], 24 * 3600) < 0"
        for: 30m
        annotations:
          summary: "If it goes on like this, the disk is full within a day. Lower retention, or move partitions to other brokers"
      - alert: StreambusStoreFails
        expr: "increase(streambus_tier_troubles_total[10m]) > 0"
        for: 15m
        annotations:
          summary: "The object store does not take old records, so they stay on the disks. The node's log has the store's answer"
      - alert: StreambusLinkBehind
        expr: "streambus_link_lag_seconds > 60 or streambus_link_stalled_partitions > 0 or streambus_link_problems > 0"
        for: 5m
        annotations:
          summary: "The copy of another cluster lacks something. streambus link describe says what"
      - alert: StreambusBackupLate
        expr: "time() - streambus_backup_last_timestamp_seconds > 300 and streambus_backup_last_timestamp_seconds > 0"
        for: 5m
        annotations:
          summary: "The backup lacks the last records. The node's log has the store's answer"
      - alert: StreambusRecordsDamaged
        expr: "increase(streambus_log_corruptions_total[1h]) > 0"
        annotations:
          summary: "Records on disk were damaged. Replicas repair themselves from others; check the disk"
      - alert: StreambusBrokerFenced
        expr: "sum(streambus_cluster_brokers{state=\"fenced\"}) > 0"
        for: 5m
        annotations:
          summary: "A registered broker does not answer the controller"
      - alert: StreambusISRShrinks
        expr: "rate(streambus_isr_shrinks_total[5m]) > 0"
        for: 15m
        annotations:
          summary: "Replicas leave the ISR again and again: a disk or a link is at its limit"
      - alert: StreambusCertificateExpires
        expr: "streambus_certificate_days_left < 14"
        annotations:
          summary: "The certificate of a listener expires soon. Replace the file that ssl.keystore.location names; no restart is needed"
      - alert: StreambusDiskSlow
        expr: "histogram_quantile(0.99, sum by (le) (rate(streambus_log_sync_seconds_bucket[5m]))) > 0.1"
        for: 10m
        annotations:
          summary: "The disk needs more than 100 ms to make records durable, and producers wait for it"
      - alert: StreambusMetadataLost
        expr: "rate(streambus_metadata_failed_batches_total[5m]) > 0"
        for: 5m
        annotations:
          summary: "Changes of topics, configurations or ISRs are lost. Look at the network between the voters, and at their disks"
      - alert: StreambusGroupBehind
        expr: "max by (group, topic) (streambus_group_lag_seconds) > 600"
        for: 10m
        annotations:
          summary: "A group has not read records that are ten minutes old. Its consumers are down, too slow, or stuck at a record: streambus group describe"
