package health

import (
	"fmt"
	"slices"
	"time"
)

// Evaluate runs ClusterChecks.
func Evaluate(c *Cluster, o Options) *Report {
	fs := newFindings(o)
	fs.outage = outageOf(c)
	fs.checkMetadata(c)
	fs.checkVoterCount(c)
	for i := range c.Nodes {
		n := &c.Nodes[i]
		fs.checkAvailability(n)
		fs.checkDisks(n)
		fs.checkSlowDisks(n)
		fs.checkSyncWait(n)
		fs.checkLimits(n)
		fs.checkCertificates(n, c.Now)
		fs.checkIdentityProviders(n)
		fs.checkDiskless(n)
		fs.checkGroups(n)
		fs.checkLag(n)
		fs.addIssues(recordsCorrupt, n, n.ReplicaFaults.Corrupt)
		fs.addIssues(recordsLost, n, n.ReplicaFaults.Lost)
		fs.addIssues(replicaStalled, n, n.StalledReplicas)
		fs.addIssues(transactionHanging, n, n.HangingTransactions)
		fs.checkTiering(n)
		fs.checkIceberg(n)
		fs.checkJobs(n)
		fs.checkSchemaRegistry(n.object(), n.SchemaRegistry)
	}
	fs.checkPartitions(c)
	fs.checkConsistency(c)
	fs.checkReassignments(c)
	fs.checkReplicationFactors(c)
	fs.checkAdaptiveFlushing(c)
	fs.checkRestorePoints(c)
	fs.checkClocks(c)
	fs.checkIdentityRules(c)
	fs.checkUpgrade(c)
	ofStore := fs.checkStoreVerification(c)

	r := &Report{Status: Healthy, ClusterID: c.ID, Controller: c.Controller, CheckedAt: c.Now, Findings: fs.list(ClusterChecks), Nodes: c.countReplicas()}
	r.Verifications = append([]Verification{fs.replicaVerification(c)}, ofStore...)
	if o.Groups {
		promoteGroups(r.Findings)
	}
	if len(r.Findings) > 0 && r.Findings[0].Severity != Info {
		r.Status = string(r.Findings[0].Severity)
	}
	fs.attributeToSlowDisks(r.Findings)
	fs.outage.annotate(r.Findings)
	r.Healthy = r.Status == Healthy
	return r
}

// countReplicas returns the nodes with their replica and leader counts.
func (c *Cluster) countReplicas() []Node {
	nodes := make([]Node, len(c.Nodes))
	byID := make(map[int32]*Node, len(nodes))
	for i := range nodes {
		nodes[i] = c.Nodes[i].Node
		byID[nodes[i].ID] = &nodes[i]
	}
	for _, p := range c.partitions {
		for _, id := range p.Replicas {
			if n := byID[id]; n != nil {
				n.Replicas++
			}
		}
		if n := byID[p.Leader]; n != nil {
			n.Leaders++
		}
	}
	return nodes
}

// countVoters returns the number of voters, and how many of them are running and caught up.
func (c *Cluster) countVoters() (all, voting int) {
	for i := range c.Nodes {
		if c.Nodes[i].Voter {
			all++
		}
		if c.Nodes[i].voting() {
			voting++
		}
	}
	return all, voting
}

func (fs *findings) checkMetadata(c *Cluster) {
	switch {
	case c.Controller == NoNode:
		fs.add(quorumLost, c.object(), "%s", c.describeVoters())
		fs.add(notChecked, c.object(), "leaders and ISRs are not updated without a controller")
	case c.MetadataStale:
		fs.add(notChecked, c.object(), "the metadata of the responding node is out of date")
	}
}

// describeVoters explains the lack of a controller. A voter that responds may still be unable to vote, as with a wrong cluster secret.
func (c *Cluster) describeVoters() string {
	all, voting := c.countVoters()
	switch {
	case all == 0:
		return "no controller responds"
	case voting > all/2:
		return fmt.Sprintf("%d of %d voters respond, so they are electing a controller or cannot connect to each other: see their logs", voting, all)
	}
	return fmt.Sprintf("%d of %d voters are available", voting, all)
}

// checkVoterCount reports a quorum that tolerates no failure, although the cluster has the nodes for one that does. A single voter among
// nodes that are only brokers is the operator's choice.
func (fs *findings) checkVoterCount(c *Cluster) {
	const enough = 3
	voters, _ := c.countVoters()
	candidates := 0
	for i := range c.Nodes {
		if c.Nodes[i].Voter || c.Nodes[i].ControllerRole {
			candidates++
		}
	}
	if voters == 2 && len(c.Nodes) >= enough || voters == 1 && candidates >= enough {
		fs.add(tooFewVoters, c.object(), "voters: %d of %d nodes", voters, len(c.Nodes))
	}
}

func (fs *findings) checkAvailability(n *NodeStatus) {
	switch {
	case n.State == NodeUnreachable:
		fs.add(nodeUnreachable, n.object(), "%s", n.Error)
	case n.ReplicaFaults.Probation > 0:
		fs.add(diskProbation, n.object(), "%s", n.condition())
	case !n.serving():
		fs.add(nodeNotReady, n.object(), "%s", n.condition())
	}
	if n.ReplicaFaults.MetadataDiverged {
		fs.add(metadataDiverged, n.object(), "applies no metadata changes")
	}
	if n.Voter && !n.voting() {
		fs.add(quorumDegraded, n.object(), "%s", n.condition())
		fs.outage.attribute(quorumDegraded, n.ID)
	}
	if n.State != NodeUp {
		reason := string(n.State)
		if n.State == NodeUnknown {
			reason = n.Error
		}
		fs.add(notChecked, n.object(), "no status of its disks, groups and background work (%s)", reason)
		fs.outage.attribute(notChecked, n.ID)
	}
	for _, what := range n.Unchecked {
		fs.add(notChecked, n.object(), "%s", what)
	}
}

// condition says why a node is not serving or not voting.
func (n *NodeStatus) condition() string {
	switch {
	case n == nil:
		return "not registered"
	case !n.running():
		return string(n.State)
	case n.stalled():
		return "waiting for a stalled disk"
	case n.ReplicaFaults.Probation > 0:
		return "on probation after a stalled disk, for another " + n.ReplicaFaults.Probation.Round(time.Second).String()
	case n.Fenced:
		return "fenced"
	}
	return "behind the active controller"
}

func (fs *findings) checkDisks(n *NodeStatus) {
	const usage = "%d MB of %d MB free"
	for _, s := range n.Stalls {
		fs.add(diskStalled, n.part(KindDirectory, s.Path), "a write has been waiting for %s", s.Age.Round(time.Second))
	}
	for _, d := range n.Disks {
		dir := n.part(KindDirectory, d.Path)
		switch d.State {
		case DiskFailed:
			fs.add(diskFailed, dir, "%s", d.Error)
		case DiskFull:
			fs.add(diskFull, dir, usage, d.FreeBytes/1e6, d.TotalBytes/1e6)
		case DiskFilling:
			fs.add(diskFilling, dir, usage, d.FreeBytes/1e6, d.TotalBytes/1e6)
		case DiskUnknown:
			fs.add(notChecked, dir, "free space: %s", d.Error)
		}
		if slices.Contains(n.CorruptIndexes, d.Path) {
			fs.add(indexCorrupt, dir, "it covers %d MB of records", d.LogBytes/1e6)
		}
		if files := n.CorruptFiles[d.Path]; len(files) > 0 {
			fs.add(filesCorrupt, dir, "%s", nameFiles(files))
		}
		if files := n.SetAsideFiles[d.Path]; len(files) > 0 {
			fs.add(filesSetAside, dir, "%s", nameFiles(files))
		}
		if slices.Contains(n.LateScrubs, d.Path) {
			fs.add(scrubLate, dir, "%d MB to read", d.LogBytes/1e6)
		}
		if files := n.OverdueDeletions[d.Path]; files > 0 {
			fs.add(compactionBacklog, dir, "%d files hold deleted records past the deletion deadline", files)
		} else if d.TotalBytes > 0 && d.CompactionBacklogBytes > min(d.FreeBytes, d.TotalBytes/100*MaxBacklogPercent) {
			fs.add(compactionBacklog, dir, "%d MB to compact, "+usage, d.CompactionBacklogBytes/1e6, d.FreeBytes/1e6, d.TotalBytes/1e6)
		}
	}
}

func (fs *findings) checkTiering(n *NodeStatus) {
	if marker := n.ObjectStores.DeletionsWait; marker != "" {
		fs.add(deletionsWait, n.object(), "the marker is %s", marker)
	}
	if n.ObjectStores.TimelineConflict != "" {
		fs.add(timelineConflict, n.object(), "%s", n.ObjectStores.TimelineConflict)
	}
	for _, t := range n.TieredTopics {
		if t.Unavailable > 0 {
			fs.add(tieredDataUnavailable, n.part(KindTopic, t.Name), "partitions affected: %d", t.Unavailable)
		}
		if t.Failing > 0 {
			fs.add(uploadFailing, n.part(KindTopic, t.Name), "partitions affected: %d", t.Failing)
		}
	}
}

func (fs *findings) checkCertificates(n *NodeStatus, now time.Time) {
	for _, c := range n.Certificates {
		listener := n.part(KindListener, c.Listener)
		switch left := c.ExpiresAt.Sub(now); {
		case left <= 0:
			fs.add(certificateExpired, listener, "expired %s", c.ExpiresAt.Format(time.RFC3339))
		case left < MinCertificateDays*24*time.Hour:
			fs.add(certificateExpiring, listener, "expires %s", c.ExpiresAt.Format(time.RFC3339))
		}
	}
}

func (fs *findings) checkLag(n *NodeStatus) {
	for _, l := range n.Links {
		if l.Expiring > 0 {
			fs.add(linkCopyExpiring, n.part(KindLink, l.Name), "partitions affected: %d", l.Expiring)
		}
		for _, command := range l.AccessCommands {
			fs.add(linkAccessDiffers, Object{Kind: KindLink, Name: l.Name}, "%s", command)
		}
		for _, group := range l.ConflictingGroups {
			fs.add(linkGroupConflict, Object{Kind: KindGroup, Name: group}, "link %s does not copy its offsets", l.Name)
		}
		hasOtherProblems := l.Problems > min(len(l.ConflictingGroups), 1)+min(len(l.AccessCommands), 1)+len(l.AccessCommands)
		if l.GoingBack {
			fs.add(linkGoingBack, Object{Kind: KindLink, Name: l.Name}, "records and offset commits are rejected")
		} else if l.LateWrites {
			fs.add(linkLateWrites, n.part(KindLink, l.Name), "this cluster lacks these records")
		} else if l.HidesInternalTopics {
			fs.add(linkLagging, n.part(KindLink, l.Name), "the source hides its internal topics, so groups and transactions cannot be forwarded: migrate with a standby link")
		} else if (l.Lag > MaxLinkLag && !l.FirstCopy) || l.Stalled > 0 || hasOtherProblems {
			fs.add(linkLagging, n.part(KindLink, l.Name), "lag %s, stalled partitions %d, other problems %d", l.Lag.Round(time.Second), l.Stalled, l.Problems)
		}
	}
	if b := n.Backup; b != nil {
		age := (time.Duration(b.AgeMs) * time.Millisecond).Round(time.Second)
		const holdEnded = "compaction, retention and DeleteRecords no longer wait for it"
		overdue := b.AgeMs-b.IntervalMs > MaxBackupDelay.Milliseconds()
		switch {
		case b.Error != "" && overdue:
			fs.add(backupLate, n.object(), "no complete backup for %s: %s; %s", age, b.Error, holdEnded)
		case b.Error != "":
			fs.add(backupLate, n.object(), "no complete backup for %s: %s; compaction and retention wait for it for up to %s", age, b.Error, MaxBackupDelay)
		case overdue:
			fs.add(backupLate, n.object(), "no complete backup for %s; %s", age, holdEnded)
		case b.LateRoundMs > 0:
			fs.add(backupLate, n.object(), "the last round ended late, after %s", (time.Duration(b.LateRoundMs) * time.Millisecond).Round(time.Second))
		}
	}
}

func (fs *findings) addIssues(c *Check, n *NodeStatus, issues []PartitionIssue) {
	for i := range issues {
		o := n.part(KindPartition, issues[i].Topic)
		o.Partition = &issues[i].Partition
		fs.add(c, o, "%s", issues[i].Detail)
	}
}

// checkConsistency lists a partition once, although each of its replicas reports the difference.
func (fs *findings) checkConsistency(c *Cluster) {
	seen := map[replica]bool{}
	for i := range c.Nodes {
		for _, issue := range c.Nodes[i].ReplicaFaults.Differing {
			if id := (replica{topic: issue.Topic, partition: issue.Partition}); !seen[id] {
				seen[id] = true
				fs.add(replicasDiffer, Object{Kind: KindPartition, Name: issue.Topic, Partition: &issue.Partition}, "%s", issue.Detail)
			}
		}
	}
}

// replica identifies one node's copy of a partition.
type replica struct {
	topic           string
	partition, node int32
}

// issuesByReplica indexes the details of one kind of issue.
func (c *Cluster) issuesByReplica(of func(*NodeStatus) []PartitionIssue) map[replica]string {
	details := map[replica]string{}
	for i := range c.Nodes {
		for _, issue := range of(&c.Nodes[i]) {
			details[replica{issue.Topic, issue.Partition, c.Nodes[i].ID}] = issue.Detail
		}
	}
	return details
}

func (fs *findings) checkPartitions(c *Cluster) {
	unserved := c.issuesByReplica(func(n *NodeStatus) []PartitionIssue { return n.ReplicaFaults.Unserved })
	suspended := c.issuesByReplica(func(n *NodeStatus) []PartitionIssue { return n.ReplicaFaults.Suspended })
	nodes := c.nodesByID()
	for t, p := range c.partitions {
		if p.Leader == NoNode {
			fs.checkLeaderless(t, p, unserved)
			continue
		}
		if reason, ok := unserved[replica{t.Name, p.ID, p.Leader}]; ok {
			fs.add(partitionOffline, t.partitionObject(p), "its leader, broker %d, cannot serve it: %s", p.Leader, reason)
			continue
		}
		fs.checkAwaitsController(c, nodes, suspended, t, p)
		if len(p.ISR) < t.minISR(p) {
			fs.add(underMinISR, t.partitionObject(p), "replicas %v, ISR %v, min.insync.replicas=%d", p.Replicas, p.ISR, t.MinISR.Value(p.History))
			fs.outage.attribute(underMinISR, p.outOfSync()...)
		}
		if missing := p.outOfSync(); len(missing) > 0 {
			fs.add(underReplicated, t.partitionObject(p), "out of sync on brokers %v%s", missing, p.slowCause(missing))
			fs.outage.attribute(underReplicated, missing...)
			if len(p.slowAmong(missing)) == len(missing) {
				fs.slowOnly++
			}
		}
	}
}

func (fs *findings) checkReassignments(c *Cluster) {
	nodes := c.nodesByID()
	stalled := c.issuesByReplica(func(n *NodeStatus) []PartitionIssue { return n.StalledReplicas })
	for t, p := range c.partitions {
		if len(p.Adding)+len(p.Removing) == 0 {
			continue
		}
		blocker := slices.IndexFunc(p.Replicas, func(id int32) bool {
			awaited := !slices.Contains(p.ISR, id) && !slices.Contains(p.Removing, id)
			_, isStalled := stalled[replica{t.Name, p.ID, id}]
			return awaited && (!nodes[id].serving() || isStalled)
		})
		if p.Leader == NoNode {
			fs.add(reassignmentStalled, t.partitionObject(p), "no leader to copy from")
			fs.outage.attribute(reassignmentStalled, p.Replicas...)
		} else if blocker >= 0 {
			id := p.Replicas[blocker]
			condition := "not catching up"
			if !nodes[id].serving() {
				condition = nodes[id].condition()
			}
			fs.add(reassignmentStalled, t.partitionObject(p), "target broker %d is %s", id, condition)
			fs.outage.attribute(reassignmentStalled, id)
		}
	}
}

func (fs *findings) checkReplicationFactors(c *Cluster) {
	brokers := 0
	for i := range c.Nodes {
		if c.Nodes[i].Broker {
			brokers++
		}
	}
	var last *Topic
	for t, p := range c.partitions {
		if brokers > 1 && len(p.Replicas) == 1 && t != last {
			last = t
			fs.add(singleReplica, Object{Kind: KindTopic, Name: t.Name}, "replication factor 1 with %d brokers", brokers)
		}
	}
}

func (fs *findings) checkUpgrade(c *Cluster) {
	versions := map[string]bool{}
	for i := range c.Nodes {
		versions[c.Nodes[i].Version] = true
	}
	delete(versions, "")
	for i := range c.Nodes {
		if n := &c.Nodes[i]; len(versions) > 1 && n.Version != "" {
			fs.add(upgradeUnfinished, n.object(), "version %s", n.Version)
		}
	}
	for _, f := range c.Features {
		if f.Level < f.Max {
			fs.add(upgradeUnfinished, Object{Kind: KindFeature, Name: f.Name}, "level %d, supported up to %d", f.Level, f.Max)
		}
	}
}
