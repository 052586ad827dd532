package health

import (
	"fmt"
	"slices"
)

// Restart is the result of the rolling-restart check for one node.
type Restart struct {
	Node       int32     `json:"node"`
	Ready      bool      `json:"ready"` // both of the following
	CaughtUp   bool      `json:"caughtUp"`
	SafeToStop bool      `json:"safeToStop"`
	Findings   []Finding `json:"findings"`
}

// CheckRestart runs RestartChecks. It fails only if the cluster has no such node.
//
// The ISR alone is not enough: a frozen broker, or one with a full disk, stays in it until a timeout expires. So another replica counts only
// if its node has also just responded and can write, and has no slow disk.
func CheckRestart(c *Cluster, id int32, o Options) (*Restart, error) {
	nodes := c.nodesByID()
	n := nodes[id]
	if n == nil {
		return nil, fmt.Errorf("node %d is not in the cluster", id)
	}
	fs := newFindings(o)
	fs.checkMetadata(c)
	if !n.serving() || n.VoterLagging {
		fs.add(notCaughtUp, n.object(), "%s", n.condition())
	}
	if n.Voter {
		fs.checkQuorumWithout(c, n)
	}
	dependable := map[int32]bool{}
	for other, status := range nodes {
		dependable[other] = other != id && status.serving() && !status.slow() &&
			!slices.ContainsFunc(status.Disks, func(d Disk) bool { return d.State == DiskFull })
	}
	for t, p := range c.partitions {
		awaitsRebuild := len(n.CorruptIndexes) > 0 && slices.Contains(p.Slow, id) // only the restart lets it catch up
		if slices.Contains(p.ISR, id) {
			fs.checkRemainingISR(t, p, dependable)
		} else if slices.Contains(p.outOfSync(), id) && !awaitsRebuild {
			fs.add(notCaughtUp, t.partitionObject(p), "ISR %v%s", p.ISR, p.slowCause([]int32{id}))
		}
	}
	for i := range c.Nodes {
		for _, issue := range c.Nodes[i].ReplicaFaults.Lagging[id] {
			fs.add(notCaughtUp, Object{Kind: KindPartition, Name: issue.Topic, Partition: &issue.Partition}, "%s", issue.Detail)
		}
	}
	for _, issue := range n.ReplicaFaults.Behind {
		fs.add(wouldLoseRecords, Object{Kind: KindPartition, Name: issue.Topic, Partition: &issue.Partition}, "%s", issue.Detail)
	}
	r := &Restart{Node: id, Findings: fs.list(RestartChecks)}
	r.Ready = len(r.Findings) == 0
	r.CaughtUp = len(fs.list([]*Check{quorumLost, notChecked, notCaughtUp})) == 0
	r.SafeToStop = !slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Check != notCaughtUp.Name })
	return r, nil
}

func (fs *findings) checkQuorumWithout(c *Cluster, n *NodeStatus) {
	all, _ := c.countVoters()
	remaining, slow := 0, 0
	for i := range c.Nodes {
		switch other := &c.Nodes[i]; {
		case other.ID == n.ID || !other.voting():
		case other.slow(): // every metadata change and election would wait for its syncs
			slow++
		default:
			remaining++
		}
	}
	switch majority := all/2 + 1; {
	case all == majority:
		fs.add(noRedundancy, c.object(), "the metadata quorum has fewer than 3 voters")
	case remaining+slow < majority:
		fs.add(wouldLoseQuorum, c.object(), "%d of %d voters would remain", remaining+slow, all)
	case remaining < majority && !n.slow(): // stopping a slow voter takes no fast one away
		fs.add(wouldLoseQuorum, c.object(), "%d of %d voters would remain, not counting %d with a slow disk", remaining, all, slow)
	}
}

func (fs *findings) checkRemainingISR(t *Topic, p *Partition, dependable map[int32]bool) {
	remaining := 0
	for _, id := range p.ISR {
		if dependable[id] {
			remaining++
		}
	}
	switch required := t.minISR(p); {
	case remaining >= required:
	case remaining == len(p.Replicas)-1: // waiting would not help
		fs.add(noRedundancy, t.partitionObject(p), "replicas %v, min.insync.replicas=%d", p.Replicas, t.MinISR.Value(p.History))
	default:
		fs.add(wouldLoseMinISR, t.partitionObject(p), "ISR %v would have %d working of %d required", p.ISR, remaining, required)
	}
}
