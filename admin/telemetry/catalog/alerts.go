package catalog

import (
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/health"
)

// Alert is a rule for Prometheus.
type Alert struct {
	Name     string
	Severity health.Severity // Critical or Warning
	Expr     string
	For      time.Duration // for how long the expression must hold
	Meaning  string        // and what to do
}

// clusterLabels are the target labels that distinguish the clusters in one Prometheus. Any of them may be missing. Every aggregation must
// keep them, or one cluster's state would hide another's.
const clusterLabels = "cluster, namespace, job"

// perCluster aggregates an expression over the nodes of each cluster.
func perCluster(operator, expr string) string {
	return fmt.Sprintf("%s by (%s) (%s)", operator, clusterLabels, expr)
}

// hasFindings is true for each cluster that fails a health check.
func hasFindings(check string) string {
	return perCluster("max", fmt.Sprintf("streambus_cluster_health_findings{check=%q}", check)) + " > 0"
}

// groupBehind is true for each topic in which a group with a warning lags, or for the group alone if there is none, as before its first commit.
func groupBehind() string {
	group := clusterLabels + ", group"
	lag := fmt.Sprintf("max by (%s, topic) (streambus_group_lag_seconds)", group)
	warning := fmt.Sprintf(`max by (%s) (streambus_group_diagnosis{severity="warning"})`, group)
	return fmt.Sprintf(`(%[1]s > 60 and on (%[3]s) %[2]s) or on (%[3]s) %[2]s`, lag, warning, group)
}

// Alerts are the shipped rules. `go test ./docs -update` lists them in docs/health.md.
var Alerts = withHealthAlerts(metricAlerts)

// healthAlert returns the alert of a health check. Warnings outlast a rolling restart; critical findings are urgent.
func healthAlert(c *health.Check) Alert {
	a := Alert{c.Alert, health.Warning, hasFindings(c.Name), 10 * time.Minute, c.Summary + ". " + c.NextStep}
	if c.Severity == health.Critical {
		a.Severity = health.Critical
		a.For = time.Minute
	}
	return a
}

// withHealthAlerts adds an alert for each health check that no alert on a node's own metrics covers.
func withHealthAlerts(alerts []Alert) []Alert {
	for _, c := range health.ClusterChecks {
		if c.Alert != "" && !slices.ContainsFunc(alerts, func(a Alert) bool { return a.Name == c.Alert }) {
			alerts = append(alerts, healthAlert(c))
		}
	}
	return alerts
}

// metricAlerts use metrics that remain available without an active controller where they can.
var metricAlerts = []Alert{
	{"NodeDown", health.Warning, `up{job="streambus"} == 0`, 1 * time.Minute,
		"The node is unreachable. `streambus cluster describe` shows the impact"},
	// Nodes that are down, or wait for the quorum at startup, have no metrics. Their cluster then has only the series "up".
	{"NoController", health.Critical,
		"(" + perCluster("sum", "streambus_active_controller") + " or 0 * " + perCluster("sum", `up{job="streambus"}`) + ") != 1", 1 * time.Minute,
		"No controller is active, so metadata cannot change. A majority of the voters must be running and connected"},
	{"PartitionsOffline", health.Critical, perCluster("sum", "streambus_cluster_offline_partitions") + " > 0 or " + hasFindings("partition_offline"), 1 * time.Minute,
		"Partitions are offline. `streambus cluster health` lists them; start or repair the brokers that host their replicas"},
	{"UncleanElection", health.Critical, perCluster("max", "increase(streambus_unclean_elections_total[1h])") + " > 0", 0,
		"An election may have lost committed records. `streambus partition losses` lists the partitions"},
	{"PartitionsBelowMinISR", health.Critical, perCluster("sum", "streambus_under_min_isr_partitions") + " > 0", 1 * time.Minute,
		"Writes with acks=all are rejected. Start the brokers that host the missing replicas"},
	{"PartitionsUnderReplicated", health.Warning, perCluster("sum", "streambus_under_replicated_partitions") + " > 0", 10 * time.Minute,
		"Partitions are under-replicated. This is normal during a restart; if it persists, a broker is down or too slow"},
	{"DiskFailed", health.Critical, "streambus_offline_replicas > 0 or streambus_offline_directories > 0", 0,
		"A disk has failed. The node's log has the reason"},
	{"DiskFull", health.Critical, "streambus_log_full == 1", 0,
		"The disk is full and produce requests are rejected. Add disk space, or lower retention, which deletes older records"},
	{"DiskFillsUp", health.Warning, "predict_linear(streambus_directory_free_bytes[6h], 24 * 3600) < 0", 30 * time.Minute,
		"At the current rate, the disk will be full within a day. Move partitions to other brokers, or lower retention, which deletes older records"},
	{"StoreFails", health.Warning, "increase(streambus_tier_troubles_total[10m]) > 0", 15 * time.Minute,
		"Tiered storage operations are failing, so records stay on local disk. The node's log has the object store's error"},
	{"LinkBehind", health.Warning, fmt.Sprintf("(streambus_link_lag_seconds > %v unless streambus_link_first_copy == 1) or streambus_link_stalled_partitions > 0 or streambus_link_problems > 0", health.MaxLinkLag.Seconds()), 5 * time.Minute,
		"A cluster link is lagging or stalled. Run `streambus link describe` for details"},
	{"TieredDataUnavailable", health.Critical, "streambus_tier_unavailable_partitions > 0", time.Minute,
		"The object store lacks records that were uploaded. Check its mount and `remote.log.storage.url`"},
	{"BackupLate", health.Warning, "streambus_backup_age_seconds > 300", 5 * time.Minute,
		"The backup is behind. The health report and the node's log have the cause"},
	{"JobStalled", health.Warning, "streambus_job_stalled > 0", time.Minute,
		"A background job has work, but makes no progress. The label `name` identifies it, and `streambus cluster health` says what it works on"},
	{"JobBehind", health.Warning, "streambus_job_behind > 0", 10 * time.Minute,
		"A background job is too slow for the traffic. The label `name` identifies it, and `streambus cluster health` names the remedy"},
	{"IcebergDeadLetters", health.Warning, "increase(streambus_iceberg_dead_letters_total[1h]) > 0", 0,
		"Records could not be converted for an Iceberg table. The `reason` column of its dead-letter table has the cause"},
	{"ShareBackoffFull", health.Warning, "streambus_share_backoff_paused_partitions > 0", 5 * time.Minute,
		"So many records of a share group have failed that it receives no new ones. The node's log names the group"},
	{"RecordsDamaged", health.Critical, "increase(streambus_log_corruptions_total[1h]) > 0", 0,
		"Corrupt records were found on disk. They are re-replicated from other brokers; check the disk"},
	{"BrokerFenced", health.Warning, perCluster("sum", `streambus_cluster_brokers{state="fenced"}`) + " > 0", 5 * time.Minute,
		"A registered broker is not sending heartbeats to the controller"},
	{"ISRShrinks", health.Warning, "rate(streambus_isr_shrinks_total[5m]) > 0", 15 * time.Minute,
		"The ISR shrinks repeatedly: a disk or the network is saturated"},
	{"CertificateExpires", health.Warning, fmt.Sprint("streambus_certificate_days_left < ", health.MinCertificateDays), 0,
		"The certificate of a listener expires soon. Replace the file that `ssl.keystore.location` names; no restart is needed"},
	{"DiskSlow", health.Warning, "histogram_quantile(0.99, rate(streambus_log_sync_seconds_bucket[5m])) > 0.1", 10 * time.Minute,
		"The p99 fsync latency exceeds 100 ms, which delays producers"},
	{"MetadataLost", health.Warning, "rate(streambus_metadata_failed_batches_total[5m]) > 0", 5 * time.Minute,
		"Topic, configuration or ISR changes are failing to commit. Check the voters' network and disks"},
	{"GroupBehind", health.Warning, groupBehind(), 5 * time.Minute,
		"A group misses its objective, or retention removes its unread records. `streambus group describe` names the cause"},
}
