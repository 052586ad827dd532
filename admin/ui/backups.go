package ui

import (
	"slices"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/internal/health"
)

// backups shows the backup status of each node.
func backups(v *visit) error {
	v.Title = "Backups"
	v.Command, v.Curl = command("cluster", "health", "-o", "json"), v.shell.curl("/v1/health")
	report, err := getHealth(v)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(report.Nodes, func(n *v1.NodeHealth) bool { return n.Backup != nil || !reportsStatus(n) }) {
		v.add("").Notice = &notice{
			Title: "Backups are not enabled",
			Text:  "A backup continuously copies records, group offsets and metadata to an object store, for point-in-time restore. Set these properties on every node:",
			Code:  "backup.enable=true\nbackup.key.file=/etc/streambus/backup.key\n" + exampleStore,
		}
		return nil
	}
	t := &table{Head: head("Node", "Status", "Last successful backup", "Age#", "Interval#")}
	for _, n := range report.Nodes {
		t.addRow(append([]cell{nodeLink(n.Id)}, backupStatus(n)...)...)
	}
	v.include(&part{Findings: findingsOf(report.Findings, "backup_late", "restore_point_late", "backup_objects_lost", "backup_verify_failed"), Table: t})
	addVerifications(v, report, "backup")
	v.refreshAll()
	restore := v.add("Verify and restore")
	restore.addLine("faint", link{"These commands read the object store directly. URL is the value of remote.log.storage.url.", ""})
	restore.Code = "streambus backup list URL\nstreambus backup verify URL\nstreambus backup restore --help"
	return nil
}

const exampleStore = "remote.log.storage.url=s3://bucket/prefix?region=eu-west-1"

func backupStatus(n *v1.NodeHealth) []cell {
	b := n.Backup
	if b == nil {
		return []cell{absentStatus(n)}
	}
	status, age := badge(good, "Up to date"), optional(nil)
	switch {
	case b.GetError() != "":
		status = badge(bad, "Failing")
	case b.AgeMs-b.IntervalMs > health.MaxBackupDelay.Milliseconds():
		status = badge(warn, "Late")
	case b.LastSuccess == nil:
		status = badge(info, "Pending")
	}
	if b.LastSuccess != nil {
		age = numeric(formatMillis(b.AgeMs))
	}
	return []cell{status, timestamp(b.LastSuccess), age, numeric(formatMillis(b.IntervalMs))}
}

func reportsStatus(n *v1.NodeHealth) bool { return n.State == string(health.NodeUp) }

// absentStatus distinguishes a disabled feature from a node that could not be queried.
func absentStatus(n *v1.NodeHealth) cell {
	if reportsStatus(n) {
		return badge(neutral, "Disabled")
	}
	return stateBadge(n.State)
}
