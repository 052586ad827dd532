package catalog

import "time"

// Alert is a rule for Prometheus.
type Alert struct {
	Name    string
	Expr    string
	For     time.Duration // for how long the expression must hold
	Meaning string        // and what to do
}

// Alerts are the first table of docs/metrics.md.
var Alerts = []Alert{
	{"NodeDown", `up{job="streambus"} == 0`, 1 * time.Minute,
		"The node does not answer. `streambus cluster describe` shows what the others miss"},
	{"NoController", "sum(streambus_active_controller) != 1", 1 * time.Minute,
		"No controller is active: metadata can't change. More than half of the voters must run and reach each other"},
	{"PartitionsOffline", "sum(streambus_cluster_offline_partitions) > 0", 1 * time.Minute,
		"These partitions can be neither written nor read. `streambus topic describe --unavailable-partitions` names them; start the brokers that have their replicas"},
	{"PartitionsBelowMinISR", "sum(streambus_under_min_isr_partitions) > 0", 1 * time.Minute,
		"Producers with acks=all are refused. Start the brokers whose replicas are missing"},
	{"PartitionsUnderReplicated", "sum(streambus_under_replicated_partitions) > 0", 10 * time.Minute,
		"Replicas are not in sync. A restart causes this for a short time; if it stays, a broker is down or too slow"},
	{"DiskFailed", "streambus_offline_replicas > 0 or streambus_offline_directories > 0", 0,
		"A disk has failed. The node's log has the reason"},
	{"DiskFull", "streambus_log_full == 1", 0,
		"The disk is full, so producers are refused. Free space, or lower retention"},
	{"DiskFillsUp", "predict_linear(streambus_directory_free_bytes[6h], 24 * 3600) < 0", 30 * time.Minute,
		"If it goes on like this, the disk is full within a day. Lower retention, or move partitions to other brokers"},
	{"StoreFails", "increase(streambus_tier_troubles_total[10m]) > 0", 15 * time.Minute,
		"The object store does not take old records, so they stay on the disks. The node's log has the store's answer"},
	{"LinkBehind", "streambus_link_lag_seconds > 60 or streambus_link_stalled_partitions > 0 or streambus_link_problems > 0", 5 * time.Minute,
		"The copy of another cluster lacks something. `streambus link describe` says what"},
	{"BackupLate", "time() - streambus_backup_last_timestamp_seconds > 300 and streambus_backup_last_timestamp_seconds > 0", 5 * time.Minute,
		"The backup lacks the last records. The node's log has the store's answer"},
	{"RecordsDamaged", "increase(streambus_log_corruptions_total[1h]) > 0", 0,
		"Records on disk were damaged. Replicas repair themselves from others; check the disk"},
	{"BrokerFenced", `sum(streambus_cluster_brokers{state="fenced"}) > 0`, 5 * time.Minute,
		"A registered broker does not answer the controller"},
	{"ISRShrinks", "rate(streambus_isr_shrinks_total[5m]) > 0", 15 * time.Minute,
		"Replicas leave the ISR again and again: a disk or a link is at its limit"},
	{"CertificateExpires", "streambus_certificate_days_left < 14", 0,
		"The certificate of a listener expires soon. Replace the file that `ssl.keystore.location` names; no restart is needed"},
	{"DiskSlow", "histogram_quantile(0.99, sum by (le) (rate(streambus_log_sync_seconds_bucket[5m]))) > 0.1", 10 * time.Minute,
		"The disk needs more than 100 ms to make records durable, and producers wait for it"},
	{"MetadataLost", "rate(streambus_metadata_failed_batches_total[5m]) > 0", 5 * time.Minute,
		"Changes of topics, configurations or ISRs are lost. Look at the network between the voters, and at their disks"},
	{"GroupBehind", "max by (group, topic) (streambus_group_lag_seconds) > 600", 10 * time.Minute,
		"A group has not read records that are ten minutes old. Its consumers are down, too slow, or stuck at a record: `streambus group describe`"},
}
