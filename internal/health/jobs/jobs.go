// Package jobs is how background jobs report their progress, and the one rule that finds a job that does not do its work. A job is
// stalled if it has work, and has made no progress for too long. It falls behind if its oldest due work is too old, and the backlog
// keeps growing (queue.go). The rule ignores errors, so it also finds a job that hangs, oversleeps or was never started.
//
// A subsystem implements Source. The node's monitor reads all sources at an interval, and gives the samples to a Watcher (watcher.go).
// A job counts its progress with a Meter (meter.go), or with a Task (task.go) if its attempts run concurrently. Only the Watcher is told the time.
package jobs

import "time"

// Name identifies a kind of job in health reports and metrics.
type Name string

// The jobs of a node.
const (
	Backup        Name = "backup"
	BackupSweep   Name = "backup_sweep"
	BackupAudit   Name = "backup_audit"
	TierUpload    Name = "tier_upload"
	TierManifest  Name = "tier_manifest"
	TierSweep     Name = "tier_sweep"
	TierAudit     Name = "tier_audit"
	DisklessMerge Name = "diskless_merge"
	DisklessSweep Name = "diskless_sweep"
	DisklessAudit Name = "diskless_audit"
	Iceberg       Name = "iceberg"
	Link          Name = "link"
	Retention     Name = "retention"
	Reclamation   Name = "reclamation"
	Sorting       Name = "sorting"
	Cleaner       Name = "cleaner"
	Scrubber      Name = "scrubber"
	ReplicaCheck  Name = "replica_check"
)

// All lists every job.
var All = []Name{
	Backup, BackupSweep, BackupAudit,
	TierUpload, TierManifest, TierSweep, TierAudit,
	DisklessMerge, DisklessSweep, DisklessAudit,
	Iceberg, Link,
	Retention, Reclamation, Sorting, Cleaner, Scrubber, ReplicaCheck,
}

// Scope is what one instance of a job works on. Instances that can stop independently have different scopes. The zero value is the node.
type Scope struct {
	Directory string
	Link      string
	Topic     string
	Partition int32 // only with Topic; AllPartitions for the whole topic
	// Task distinguishes the parts of a job that have the same scope otherwise.
	Task string
}

// AllPartitions is the Partition of a job that works on a whole topic.
const AllPartitions int32 = -1

// Sample is the state of one instance of a job.
type Sample struct {
	Job   Name
	Scope Scope
	// Progress changes whenever the job completes a unit of work, such as an object, a page of a listing, or a pass that found nothing
	// to do. A failed attempt is not progress. Only changes count, so it may be a counter or an offset.
	Progress int64
	// Backlog is the work that waits, in the job's own unit. It must not depend on the job's own loop to notice that work.
	Backlog int64
	// Periodic is set for a job that must run at an interval even without a backlog, because it finds its work by running.
	Periodic bool
	// Delay is how long the job may go without progress by design: its interval, or the time for which it collects work.
	Delay time.Duration
	// Queue is set for a job that can fall behind. Where instances share their throughput, one sample has the queue of them all.
	Queue Queue
}

// Source reports the jobs of a subsystem. It omits those that are disabled, or that another node runs. It must not wait for I/O, nor for
// a lock that a job holds during I/O.
type Source func(report func(Sample))
