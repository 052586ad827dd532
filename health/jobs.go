package health

import (
	"cmp"
	"time"

	"github.com/streambus/streambus/internal/jobs"
)

var jobStalled = &Check{"job_stalled", Warning, "Background jobs have work, but make no progress",
	"Check the node's log, and the disk or the object store that the job uses. If they show no cause, save `streambus debug bundle` and restart the node",
	"JobStalled"}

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

func (fs *findings) checkJobs(n *NodeStatus) {
	for _, s := range n.StalledJobs {
		o := n.object()
		if s.Object.Kind != "" {
			o = n.part(s.Object.Kind, s.Object.Name)
			o.Partition = s.Object.Partition
		}
		name := s.Job
		if s.Object.Detail != "" {
			name += " (" + s.Object.Detail + ")"
		}
		fs.add(cmp.Or(checksOfJobs[jobs.Name(s.Job)], jobStalled), o, "the job %s has made no progress for %s", name, s.Waiting.Round(time.Second))
	}
}
