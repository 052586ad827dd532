package health

import (
	"cmp"
	"time"

	"github.com/streambus/streambus/internal/health/jobs"
)

var jobStalled = &Check{"job_stalled", Warning, "Background jobs have work, but make no progress",
	"Check the node's log, and the disk or the object store that the job uses. If they show no cause, save `streambus debug bundle` and restart the node",
	"JobStalled"}

var jobBehind = &Check{"job_behind", Warning, "Background jobs make progress, but fall ever further behind",
	"Apply the remedy that the finding names for each job, or reduce the traffic. The finding ends when the backlog shrinks", "JobBehind"}

// remediesOfJobs has the jobs that can fall behind. One whose own check is about its lag is reported there.
var remediesOfJobs = map[jobs.Name]struct {
	check  *Check
	remedy string
}{
	jobs.TierUpload: {jobBehind, "Records stay on the local disk meanwhile. Raise `remote.log.manager.copy.max.bytes.per.second`, " +
		"`remote.log.manager.copier.thread.pool.size` or the bandwidth to the object store, or add brokers"},
	jobs.Sorting: {jobBehind, "Old records are slower to read and to delete meanwhile. Give the disk more bandwidth or free space, add log directories or brokers, " +
		"or raise the producers' `batch.size` and `linger.ms`: batches of 160 KiB need no sorting"},
	jobs.Backup:  {backupLate, "Raise the bandwidth to the object store, or add brokers"},
	jobs.Link:    {linkLagging, "Raise `--bandwidth` with `streambus link alter`, the source's quota, or the network's bandwidth"},
	jobs.Iceberg: {icebergLag, "Give the brokers more processors, memory or bandwidth to the warehouse, or spread the topic over more partitions and brokers"},
}

// checksOfJobs has the jobs that a check of their own covers, so that ignoring that check ignores the job.
var checksOfJobs = map[jobs.Name]*Check{
	jobs.Backup:        backupLate,
	jobs.TierUpload:    uploadFailing,
	jobs.TierManifest:  uploadFailing,
	jobs.DisklessSweep: disklessGCBlocked,
	jobs.Iceberg:       icebergLag,
	jobs.Link:          linkLagging,
}

// StalledJob is a background job that has work, but has made no progress for too long.
type StalledJob struct {
	Job string `json:"job"`
	// Object is what the job works on, with the task as its detail. Its Kind is empty for the node.
	Object  Object        `json:"object,omitzero"`
	Waiting time.Duration `json:"waiting"`
}

// LaggingJob is a background job whose oldest due work is too old, and whose backlog keeps growing.
type LaggingJob struct {
	Job string `json:"job"`
	// Object is what the job works on. Its Kind is empty for the node.
	Object Object        `json:"object,omitzero"`
	Age    time.Duration `json:"age"` // of the oldest due work
}

// jobObject returns the object of a finding about a job.
func (n *NodeStatus) jobObject(scope Object) Object {
	if scope.Kind == "" {
		return n.object()
	}
	o := n.part(scope.Kind, scope.Name)
	o.Partition = scope.Partition
	return o
}

func (fs *findings) checkJobs(n *NodeStatus) {
	for _, s := range n.StalledJobs {
		name := s.Job
		if s.Object.Detail != "" {
			name += " (" + s.Object.Detail + ")"
		}
		fs.add(cmp.Or(checksOfJobs[jobs.Name(s.Job)], jobStalled), n.jobObject(s.Object), "the job %s has made no progress for %s", name, s.Waiting.Round(time.Second))
	}
	for _, l := range n.LaggingJobs {
		known := remediesOfJobs[jobs.Name(l.Job)]
		fs.add(cmp.Or(known.check, jobBehind), n.jobObject(l.Object), "the job %s falls behind: its oldest due work has waited for %s. %s",
			l.Job, l.Age.Round(time.Second), cmp.Or(known.remedy, "Reduce the traffic, or add brokers"))
	}
}
