package monitor

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/health/production"
)

// productionInput is the input of the production checklist.
type productionInput struct {
	cluster     *health.Cluster
	collectedAt time.Time                  // unlike cluster.Now, it has a monotonic reading
	nodes       map[int32]*production.Node // nil for a node without a result
	configs     func(kind controller.ConfigKind, name string) map[string]string
}

// CheckProduction runs the production checklist on a snapshot that is collected after the call. It uses only o.MayDescribe, which must be set.
func (m *Monitor) CheckProduction(ctx context.Context, o health.Options) (*production.Report, error) {
	in, err := m.await(ctx, &m.withProduction)
	if err != nil {
		return nil, err
	}
	return in.evaluate(func(topic string) bool { return o.MayDescribe(health.KindTopic, topic) }), nil
}

// LocalProduction returns this node's own results, or nil while it starts.
func (m *Monitor) LocalProduction() *production.Node { return m.Local.productionIf(true) }

func (l *Local) productionIf(wanted bool) *production.Node {
	s := l.sources.Load()
	if !wanted || s == nil || s.Production == nil {
		return nil
	}
	result := s.Production()
	l.backupMu.Lock()
	defer l.backupMu.Unlock()
	result.FirstBackupRound = l.firstRound
	result.RestorePoint = l.restorable
	return result
}

// failedByHealth maps a health check to the production check that its findings fail. None of them names a topic or group.
var failedByHealth = map[string]string{
	"quorum_degraded":     production.Voters,
	"certificate_expired": production.TLS,
	"disk_failed":         production.DiskHeadroom,
	"backup_late":         production.Backups,
	"restore_point_late":  production.Backups,
	"backup_objects_lost": production.Backups,
	"timeline_conflict":   production.Backups,
	"upgrade_unfinished":  production.FeatureLevels,
}

func (in *productionInput) evaluate(mayDescribe func(topic string) bool) *production.Report {
	r := production.NewReport()
	if in.cluster.Controller == health.NoNode || in.cluster.MetadataStale { // even the list of nodes may be incomplete
		r.Skip("the responding node has no active controller, or its metadata is out of date", production.Names()...)
	}
	for i := range in.cluster.Nodes {
		in.checkNode(r, &in.cluster.Nodes[i])
	}
	in.checkTopology(r)
	if !slices.ContainsFunc(in.cluster.Nodes, func(n health.NodeStatus) bool { return n.Backup != nil }) { // else restore_point_late names the nodes
		r.Fail(production.Backups, "no responding node has backup.enable=true")
	}
	if minISR, err := strconv.Atoi(config.Canonical(in.configs(controller.BrokerConfig, ""), "min.insync.replicas")); err == nil && minISR < 2 {
		r.Fail(production.MinISR, "cluster default: min.insync.replicas=%d", minISR)
	}
	for _, t := range in.cluster.Topics {
		for check, finding := range in.topicFindings(t) {
			if mayDescribe(t.Name) {
				r.Fail(check, "topic %s: %s", t.Name, finding)
			} else {
				r.FailUnlisted(check)
			}
		}
	}
	for _, f := range health.Evaluate(in.cluster, health.Options{}).Findings {
		if f.Check == "tiered_data_unavailable" || f.Check == "diskless_unavailable" || f.Check == "store_unusable" { // their objects name topics
			r.Fail(production.Backups, "records in the object store are unavailable: see %s in `streambus cluster health`", f.Check)
		}
		if f.Check == "backup_verify_failed" {
			r.Fail(production.Backups, "the last verification found problems: see %s in `streambus cluster health`", f.Check)
		}
		if check, ok := failedByHealth[f.Check]; ok {
			for _, o := range f.Objects {
				r.Fail(check, "%s", o)
			}
			r.Result(check).Unlisted += f.Count - len(f.Objects)
		}
	}
	if r.Result(production.Backups).Status == production.Passed {
		in.checkRestorePoint(r)
	}
	r.Finish(nil)
	return r
}

// checkRestorePoint requires a restore point that every broker's current configuration has contributed to. With different stores or keys, each
// node's rounds succeed, and the health report notices only later.
func (in *productionInput) checkRestorePoint(r *production.Report) {
	var needed, newest time.Time
	cause := "try again after `backup.interval.ms`"
	for i := range in.cluster.Nodes {
		n := &in.cluster.Nodes[i]
		own := cmp.Or(in.nodes[n.ID], &production.Node{})
		if n.Broker && own.FirstBackupRound.After(needed) {
			needed = own.FirstBackupRound
		}
		if own.RestorePoint.After(newest) {
			newest = own.RestorePoint
		}
		if n.Backup != nil && n.Backup.RestorePoint != nil {
			cause = cmp.Or(n.Backup.RestorePoint.Cause, cause)
		}
	}
	if newest.IsZero() || newest.Before(needed) {
		r.Skip("no restore point since the last start of a broker: "+cause, production.Backups)
	}
}

func (in *productionInput) checkNode(r *production.Report, n *health.NodeStatus) {
	if n.State != health.NodeUp || len(n.Stalls) > 0 {
		reason := cmp.Or(n.Error, string(n.State))
		if len(n.Stalls) > 0 {
			reason = "a disk is stalled"
		}
		r.Skip(fmt.Sprintf("node %d reports no status: %s", n.ID, reason), production.Names()...)
		return
	}
	own := cmp.Or(in.nodes[n.ID], &production.Node{})
	for _, check := range production.NodeChecks {
		findings, ran := own.Findings[check]
		if !ran {
			r.Skip(fmt.Sprintf("node %d sent no result: its release (%s) may lack this check", n.ID, n.Version), check)
		}
		for _, finding := range findings {
			r.Fail(check, "node %d: %s", n.ID, finding)
		}
	}
	if in.nodes[n.ID] != nil && own.Rack == "" && (n.Broker || n.Voter) {
		r.Fail(production.Racks, "node %d: broker.rack is not set", n.ID)
	}
	for _, d := range n.Disks {
		switch {
		case d.State == health.DiskFailed: // see failedByHealth
		case d.TotalBytes <= 0:
			r.Skip(fmt.Sprintf("node %d: the free space of %s is unknown", n.ID, d.Path), production.DiskHeadroom)
		case d.State == health.DiskFull, d.State == health.DiskFilling, d.FreeBytes < d.TotalBytes/100*production.MinFreePercent:
			r.Fail(production.DiskHeadroom, "node %d: %s has %d MB of %d MB free", n.ID, d.Path, d.FreeBytes/1e6, d.TotalBytes/1e6)
		}
	}
	if n.Backup != nil && n.Broker && n.Backup.LastSuccess.IsZero() {
		r.Skip(fmt.Sprintf("node %d has not completed a backup round since it started", n.ID), production.Backups)
	}
}

func (in *productionInput) checkTopology(r *production.Report) {
	var brokers, voters []int32
	for i := range in.cluster.Nodes {
		n := &in.cluster.Nodes[i]
		if n.Broker {
			brokers = append(brokers, n.ID)
		}
		if n.Voter {
			voters = append(voters, n.ID)
		}
	}
	if len(brokers) < production.MinCopies {
		r.Fail(production.Replication, "number of brokers: %d", len(brokers))
	}
	if racks := in.countByRack(brokers); racks != nil && len(racks) < production.MinCopies {
		r.Fail(production.Racks, "number of racks with brokers: %d", len(racks))
	}
	if len(voters) < production.MinCopies {
		r.Fail(production.Voters, "number of voters: %d", len(voters))
	}
	if rack, count := in.criticalRack(voters, len(voters)/2+1); count > 0 {
		r.Fail(production.Racks, "rack %s has %d of the %d voters", rack, count, len(voters))
	}
}

// topicFindings returns at most one finding for each check. It judges a reassignment by its target replicas.
func (in *productionInput) topicFindings(t health.Topic) map[string]string {
	findings := map[string]string{}
	if config.IsDiskless(in.configs(controller.TopicConfig, t.Name)) {
		findings[production.Preview] = "diskless.enable=true"
	}
	if config.Canonical(in.configs(controller.TopicConfig, t.Name), "unclean.leader.election.enable") == "true" {
		findings[production.UnsafeSettings] = "unclean.leader.election.enable=true"
	}
	if policy := ownFlushPolicy(in.configs(controller.TopicConfig, t.Name)); !production.Syncs(policy) {
		findings[production.FlushPolicy] = "the flush policy is " + policy
	}
	exposed := 0
	for _, p := range t.Partitions {
		replicas := slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool { return slices.Contains(p.Removing, id) })
		if len(replicas) < production.MinCopies {
			findings[production.Replication] = fmt.Sprintf("replication factor %d", len(replicas))
		}
		minISR := t.MinISR.Value(p.History)
		if minISR < 2 || minISR >= len(replicas) {
			findings[production.MinISR] = fmt.Sprintf("min.insync.replicas=%d with replication factor %d", minISR, len(replicas))
		}
		if rack, count := in.criticalRack(replicas, minISR); count > 0 {
			exposed++
			findings[production.Racks] = fmt.Sprintf("rack %s has %d of the %d replicas of partition %d (affected partitions: %d)",
				rack, count, len(replicas), p.ID, exposed)
		}
	}
	return findings
}

// countByRack returns nil if the rack of a node is unset or unknown, which checkNode reports.
func (in *productionInput) countByRack(ids []int32) map[string]int {
	counts := map[string]int{}
	for _, id := range ids {
		n := in.nodes[id]
		if n == nil || n.Rack == "" {
			return nil
		}
		counts[n.Rack]++
	}
	return counts
}

// criticalRack returns a rack that several of the nodes share, and without which fewer than needed remain. count is 0 if there is none.
func (in *productionInput) criticalRack(ids []int32, needed int) (rack string, count int) {
	counts := in.countByRack(ids)
	for _, rack := range slices.Sorted(maps.Keys(counts)) {
		if counts[rack] > 1 && len(ids)-counts[rack] < needed {
			return rack, counts[rack]
		}
	}
	return "", 0
}
