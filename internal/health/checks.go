package health

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Thresholds of the checks. The alerts use them too.
const (
	MinFreePercent     = 10
	MaxBacklogPercent  = 10 // of a disk
	MaxGroupLag        = 10 * time.Minute
	MaxVoterLag        = 15 * time.Second
	MaxLinkLag         = time.Minute
	MaxBackupDelay     = 5 * time.Minute // beyond the backup interval
	MinCertificateDays = 14
)

// Severity ranks a finding.
type Severity string

// Severities. All but Info make the cluster unhealthy.
const (
	Critical Severity = "critical" // clients fail now
	Warning  Severity = "warning"  // redundancy is reduced, or clients will fail later
	Unknown  Severity = "unknown"  // a check could not run
	Info     Severity = "info"     // may be intended
)

// Check is a condition that the model detects.
type Check struct {
	Name     string
	Severity Severity
	Summary  string
	NextStep string
	// Alert names the shipped alert that covers the check. Of the checks of severity Info, only groupLagging has one.
	Alert string
}

var (
	quorumLost = &Check{"quorum_lost", Critical, "The responding node cannot reach an active controller, so topics, leaders and ISRs cannot change",
		"Ask another node, because this one may be cut off. If none has a controller, start or reconnect a majority of the voters " +
			"with their own data directories: empty replacements cannot vote. " +
			"Only if they are permanently lost, run `streambus cluster recover` on a surviving node, which gives up the changes and records that it lacks", "NoController"}
	metadataDiverged = &Check{"metadata_diverged", Critical, "The metadata of nodes differs from the active controller's",
		"The node reloads its metadata by itself. If this lasts, make sure that another voter is the active controller", "MetadataDiverged"}
	diskFailed = &Check{"disk_failed", Critical, "Log directories have failed",
		"Repair or mount the disk, then restart the node. If you replace it, first create an empty file named `replaced` in the new log directory. " +
			"Replacing it loses the records that no other replica has; `partition_offline` has the steps that keep the rest", "DiskFailed"}
	diskStalled = &Check{"disk_stalled", Critical, "Disks do not complete writes",
		"Check the disk and its connection. The node resumes when the disk does", "DiskStalled"}
	diskFull = &Check{"disk_full", Critical, "Disks are full and reject writes",
		"Add space, or delete records by lowering retention or deleting topics. `streambus topic list` shows topic sizes, and `df -i` whether inodes are left", "DiskFull"}
	partitionOffline = &Check{"partition_offline", Critical, "Partitions have no working leader",
		"Start the brokers that hold their replicas, or repair their disks. Only if those are permanently lost, " +
			"`streambus partition elect TOPIC:PARTITION --type unclean` is the last resort: it elects the most complete running replica, " +
			"so start all others first, and may lose records",
		"PartitionsOffline"}
	replicaUnproven = &Check{"replica_unproven", Critical, "Partitions wait to compare their replicas after a crash or a restore",
		"They serve no reads or writes. Start the brokers that they wait for. The finding names the other remedies that apply", "PartitionsOffline"}
	underMinISR = &Check{"under_min_isr", Critical, "Partitions are under min ISR and reject acks=all writes",
		"Start or repair the brokers whose replicas are out of sync", "PartitionsBelowMinISR"}
	replicasDiffer = &Check{"replicas_differ", Critical, "Replicas of a partition hold different records",
		"Confirm with `streambus cluster verify TOPIC`. Its `--repair` replaces the records of a replica that a majority contradicts", "ReplicasDiffer"}
	recordsCorrupt = &Check{"records_corrupt", Critical, "Consumers stop at corrupt records",
		"Start any other replica, and wait for the repair. If there is none, restore the log directory, or give the records up: " +
			"move each group past them with `streambus group reset-offsets`, or delete all records up to their end with `streambus topic delete-records`",
		"RecordsDamaged"}
	indexCorrupt = &Check{"index_corrupt", Critical, "The index of a log directory is corrupt, so some records cannot be read",
		"Check the disk, run `streambus cluster restart-check NODE`, and restart the node. It rebuilds the index before it serves, " +
			"which loses no records, but can take hours", "IndexCorrupt"}
	tieredDataUnavailable = &Check{"tiered_data_unavailable", Critical, "Uploaded records are missing from the object store",
		"Check the store's mount and `remote.log.storage.url`. `streambus verify URL --deep` lists the missing and corrupt objects. " +
			"Put them back, or give up all records up to their end with `streambus topic delete-records`", "TieredDataUnavailable"}
	timelineConflict = &Check{"timeline_conflict", Critical, "Uploads and backups have stopped, because another cluster owns the timeline in the object store",
		"If this cluster is a clone, run `streambus cluster timeline fork`. If it is the one to keep, run `streambus cluster timeline take-over`. " +
			"Then restart the nodes one at a time", "TimelineConflict"}
	deletionsWait = &Check{"deletions_wait", Info, "Deletions from the object store wait, and count as failures, because a copy of this cluster reports `timeline_conflict`",
		"Resolve the conflict on that copy. If you have discarded the copy, wait an hour, or delete its marker from the store", ""}
	certificateExpired = &Check{"certificate_expired", Critical, "Certificates have expired", renewCertificate, "CertificateExpires"}

	nodeUnreachable = &Check{"node_unreachable", Warning, "Nodes are unreachable",
		"Start the node, or check its log and network. Unregister a decommissioned node with `streambus cluster remove NODE`", "NodeDown"}
	nodeNotReady = &Check{"node_not_ready", Warning, "Nodes are running but not serving",
		"Wait if the node is restarting. Otherwise check its log and its connection to the active controller", "BrokerFenced"}
	diskProbation = &Check{"disk_probation", Warning, "Brokers wait to return after a stalled disk",
		"Find out why the disk stalled. The broker returns by itself, and at once if a partition needs it", "BrokerFenced"}
	diskSlow = &Check{"disk_slow", Warning, "Disks sync far more slowly than those of other brokers",
		"Repair or replace the disk, or move its replicas with `streambus partition move`. Do not stop other brokers meanwhile. " +
			"Its replicas return by themselves when it recovers", "DiskSlow"}
	quorumDegraded = &Check{"quorum_degraded", Warning, "Voters of the metadata quorum are down or behind",
		"Start or reconnect the voters before stopping another one", "QuorumDegraded"}
	tooFewVoters = &Check{"too_few_voters", Warning, "The metadata quorum cannot survive the loss of a voter",
		"Promote nodes with `streambus cluster add-voter NODE` until there are three voters", "TooFewVoters"}
	underReplicated = &Check{"under_replicated", Warning, "Partitions are under-replicated",
		"Start the brokers whose replicas are out of sync, and wait for them to catch up", "PartitionsUnderReplicated"}
	replicaStalled = &Check{"replica_stalled", Warning, "Out-of-sync replicas are not catching up",
		"Check the follower's log, its disk, its connection to the leader and the replication throttles", "ReplicaStalled"}
	reassignmentStalled = &Check{"reassignment_stalled", Warning, "Reassignments are stalled",
		"Start or repair the target broker, or choose other replicas with `streambus partition move`", "ReassignmentStalled"}
	diskFilling = &Check{"disk_filling", Warning, "Disks are almost full",
		"Add space, move replicas with `streambus cluster balance`, or lower retention, which deletes older records", "DiskAlmostFull"}
	filesCorrupt = &Check{"files_corrupt", Warning, "Data files are corrupt, and an index rebuild could stop at them",
		"Check the disk. The node replaces each file with a copy of its records, which needs free space. If the finding stays, the node's log names " +
			"a read error, or a partition that it cannot copy: move that replica to another broker, or delete the records with `streambus topic delete-records`", "FilesCorrupt"}
	filesSetAside = &Check{"files_set_aside", Warning, "A node could not use some data files when it started, and has kept them",
		"Check whether records are missing with `streambus cluster verify`, and restore any from a backup. " +
			"Then delete `set-aside` in the log directory; no restart is needed", "FilesSetAside"}
	compactionBacklog = &Check{"compaction_backlog", Warning, "Compaction is not keeping up",
		"Add space, or raise `log.cleaner.io.max.bytes.per.second` and `log.cleaner.threads`. Check the node's log for errors", "CompactionBacklog"}
	transactionHanging = &Check{"transaction_hanging", Warning, "Hanging transactions block read_committed consumers",
		"Confirm with `streambus txn find-hanging`, then run `streambus txn abort`, which discards the transaction's records in that partition", "TransactionHanging"}
	recordsPossiblyLost = &Check{"records_possibly_lost", Warning, "Elections may have lost acknowledged records",
		"`streambus partition losses` lists them all. Produce the last records again, restart idempotent producers that have failed, and move groups " +
			"back to before the failure with `streambus group reset-offsets --to-datetime`. " +
			"The finding ends with `streambus partition losses --dismiss --all`, or after a day", "RecordsPossiblyLost"}
	clientLimitNear = &Check{"client_limit_near", Warning, "Clients are near a limit at which a node rejects new ones",
		"Make applications reuse their producers, groups and consumers. For Kafka clients, raise `node.memory.bytes`, delete unused groups, " +
			"or lower `producer.id.expiration.ms` or `transactional.id.expiration.ms`. Spread HTTP clients over more nodes. " +
			"For schemas, raise `schema.registry.max.total.bytes`", "ClientLimitNear"}
	uploadFailing = &Check{"upload_failing", Warning, "Uploads to tiered storage are failing or stalled", repairObjectStore, "StoreFails"}
	backupLate    = &Check{"backup_late", Warning, "Backups are late or failing", repairObjectStore, "BackupLate"}
	linkLagging   = &Check{"link_lagging", Warning, "Cluster links are lagging or stalled",
		"Run `streambus link describe` for the cause, and check the source cluster", "LinkBehind"}
	linkLateWrites = &Check{"link_late_writes", Warning, "The source of a link has received records after the switch",
		"Move the producers of the topics in `streambus link describe` to this cluster, then run `streambus link save`", "LinkBehind"}
	linkGroupConflict = &Check{"link_group_conflict", Warning, "Groups commit offsets in the cluster to which a link copies theirs",
		"Run each group in one cluster, and delete it in the other. If it should run in both, exclude it with `streambus link alter --exclude-groups`", "LinkBehind"}
	linkAccessDiffers = &Check{"link_access_differs", Warning, "The copy to a link's source waits, because clients could read there what they may not read here",
		"Run these commands at the source. `streambus link back --dry-run` prints all of them. With `streambus link alter --apply-access`, the link makes most such changes itself", "LinkBehind"}
	linkCopyExpiring = &Check{"link_copy_expiring", Warning, "Retention will delete records that a link has not copied back to its source",
		"Raise the retention of the topics in `streambus link describe` in both clusters, and remove the cause of the lag that it shows", "LinkBehind"}
	linkGoingBack = &Check{"link_going_back", Warning, "The cluster rejects writes because it is returning, or has returned, to the source of its link",
		"Once `streambus link back` has succeeded, move the clients and stop this cluster. Until then, repeat the command. To accept writes here again, run it with `--cancel`", "LinkBehind"}
	restorePointLate = &Check{"restore_point_late", Warning, "The backup gets no new restore points",
		"Set `backup.enable` on every node, with the same store, interval and key. A backup that starts over has no restore points until it has copied the untiered records", "BackupLate"}
	certificateExpiring = &Check{"certificate_expiring", Warning, "Certificates expire soon", renewCertificate, "CertificateExpires"}

	icebergCommitFailing = &Check{"iceberg_commit_failing", Warning, "Commits to Iceberg tables, or their maintenance, are failing",
		"Run `streambus iceberg status` for the cause, and check the warehouse, the catalog and the schema registry", "IcebergCommitFailing"}
	icebergLag = &Check{"iceberg_lag", Warning, "Iceberg tables are behind their topics",
		"Check with `streambus iceberg status TOPIC --partitions` that the lag falls. Raise `iceberg.retention.bytes` to keep the records until then", "IcebergLag"}
	icebergGap = &Check{"iceberg_gap", Warning, "Iceberg tables differ from their topics",
		"`streambus iceberg status` lists the offsets. If retention or compaction removed them, raise `iceberg.retention.bytes`", "IcebergGap"}
	icebergDeadLetters = &Check{"iceberg_dead_letters", Warning, "A rising share of records cannot be converted for Iceberg tables",
		"Apply the remedy for each table's most frequent reason, then run `streambus iceberg replay TOPIC`", "IcebergDeadLetters"}
	icebergNotContinued = &Check{"iceberg_not_continued", Info, "Iceberg tables have only the restored records, not the rows of the original cluster's tables",
		"If the original cluster is lost, run `streambus iceberg take-over --all`. A drill needs no action", ""}

	notChecked = &Check{"not_checked", Unknown, "Some checks could not run",
		"Resolve the other findings first. Nodes of older releases report their status once they are upgraded", "HealthUnknown"}

	syncsSlow = &Check{"syncs_slow", Info, "Writes wait for slow syncs, and no other broker is far faster",
		"Check the storage that the brokers share, and the load on their disks and processors", ""}
	syncsDominate = &Check{"syncs_dominate", Info, "Produce requests spend most of their time waiting for syncs",
		"If clients are too slow, use faster disks or larger batches, which risks nothing, or change `log.flush.policy` or a topic's `flush.policy`. " +
			"`adaptive` needs replicas in three racks, and can lose the last records if all three lose power together. " +
			"`interval` and `never`, as in Kafka, can lose records and tear transactions after fewer power failures", ""}
	adaptiveInactive = &Check{"adaptive_inactive", Info, "Topics have the flush policy adaptive, but wait for every sync",
		"Set `broker.rack`, give each partition replicas in three racks, and finish any upgrade with `streambus feature upgrade`", ""}
	scrubLate = &Check{"scrub_late", Info, "The scrubber cannot read all files within a week, so corruption may stay undetected for longer",
		"Spread the data over more disks or brokers, or accept a longer period with `log.scrub.interval.ms`", ""}
	recordsLost = &Check{"records_lost", Info, "Consumers skip records whose loss was accepted",
		"Until retention or `streambus topic delete-records` removes these offsets, the partitions cannot be compacted, moved or given more replicas", ""}
	// Options.Groups makes groupLagging a Warning.
	groupLagging = &Check{"group_lagging", Info, "Consumer groups miss their objective, or lose unread records to retention",
		"`streambus group describe GROUP` names the first uncommitted record, the member and any known cause. If the wait is intended, set the group's `lag.objective.ms`", "GroupBehind"}
	groupInactive = &Check{"group_inactive", Info, "Groups without members have old unread records",
		"Start the consumers. Only if they are retired, delete the group and its offsets with `streambus group delete GROUP`", ""}
	groupOffsetsUnused = &Check{"group_offsets_unused", Info, "Groups have offsets of topics that they no longer read",
		"Restart the topic's consumer. Only if it is retired, run `streambus group delete-offsets GROUP --topic TOPIC`", ""}
	upgradeUnfinished = &Check{"upgrade_unfinished", Info, "An upgrade is unfinished",
		"Run the same release on all nodes, then raise the levels with `streambus feature upgrade`", ""}
	singleReplica = &Check{"single_replica", Info, "Topics have a single replica",
		"Add replicas with `streambus topic alter TOPIC --replication-factor N`", ""}
	schemaRecordsSkipped = &Check{"schema_records_skipped", Info, "The schema registry skipped records of another registry",
		"Search the node's log for `schema registry skipped a record`, and compare the subjects of both registries", ""}
	schemaInvalid = &Check{"schema_invalid", Info, "The schema registry cannot parse some stored schemas",
		"The registry's `/v1/owner` has the reasons. Register a corrected version with compatibility NONE, or delete the version permanently", ""}
	schemaRegistryConfig = &Check{"schema_registry_config", Info, "The schema registry's configuration is incomplete",
		"Set `cleanup.policy=compact` on `_schemas`, and `schema.registry.listener` on every broker", ""}

	notCaughtUp = &Check{"not_caught_up", Critical, "The node has not caught up",
		"Wait. If this persists, run `streambus cluster health`", ""}
	wouldLoseQuorum = &Check{"would_lose_quorum", Critical, "The metadata quorum would lose its majority",
		"Start or repair the other voters first", ""}
	wouldLoseMinISR = &Check{"would_lose_min_isr", Critical, "Partitions would fall below min ISR",
		"Start the other replicas first, and wait for them to catch up", ""}
	wouldLoseRecords = &Check{"would_lose_records", Critical, "No follower has all acknowledged records of partitions that this node leads",
		"A shutdown now could lose acks=1 records. Start the other replicas and wait until one has caught up, or slow the producers down", ""}
	noRedundancy = &Check{"no_redundancy", Critical, "There are too few replicas or voters to stop this node without downtime",
		"Add replicas or voters, or accept the downtime with `--ignore no_redundancy`", ""}
)

const (
	renewCertificate  = "Replace the file that `ssl.keystore.location` names; no restart is needed"
	repairObjectStore = "Check the object store's availability, credentials and permissions; the node's log has the errors"
)

// ClusterChecks are the checks of Evaluate, the most severe first.
var ClusterChecks = []*Check{
	quorumLost, partitionAwaitsController, diskFailed, diskStalled, diskFull, partitionOffline, replicaUnproven, underMinISR, replicasDiffer, recordsCorrupt,
	indexCorrupt, tieredDataUnavailable, timelineConflict, certificateExpired, identityProviderUnavailable, disklessUnavailable, storeUnusable, metadataDiverged,
	nodeUnreachable, nodeNotReady, diskProbation, diskSlow, quorumDegraded, tooFewVoters, underReplicated, replicaStalled, reassignmentStalled, diskFilling, compactionBacklog,
	filesCorrupt, filesSetAside,
	transactionHanging, recordsPossiblyLost, clientLimitNear, uploadFailing, backupLate, restorePointLate, linkLagging, linkLateWrites, linkGroupConflict, linkAccessDiffers, linkCopyExpiring, linkGoingBack, certificateExpiring,
	clockSkew, identityProviderDegraded, backupObjectsLost, backupVerifyFailed, disklessGCBlocked,
	icebergCommitFailing, icebergLag, icebergGap, icebergDeadLetters, jobStalled, jobBehind,
	notChecked,
	groupLagging, syncsSlow, syncsDominate, adaptiveInactive, scrubLate, recordsLost, icebergNotContinued, groupInactive, groupOffsetsUnused, upgradeUnfinished, identityRulesDiffer,
	groupsUnknown, deletionsWait, singleReplica, schemaRecordsSkipped, schemaInvalid, schemaRegistryConfig,
}

// RestartChecks are the checks of CheckRestart.
var RestartChecks = []*Check{quorumLost, notCaughtUp, wouldLoseQuorum, wouldLoseMinISR, wouldLoseRecords, noRedundancy, notChecked}

// Names returns the names of checks.
func Names(checks []*Check) (names []string) {
	for _, c := range checks {
		names = append(names, c.Name)
	}
	return names
}

// ValidateNames rejects a name that none of the checks has.
func ValidateNames(checks []*Check, names []string) error {
	known := Names(checks)
	for _, name := range names {
		if !slices.Contains(known, name) {
			return fmt.Errorf("unknown check %.40q (allowed: %s)", name, strings.Join(known, ", "))
		}
	}
	return nil
}
