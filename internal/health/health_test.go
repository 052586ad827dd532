package health

import (
	"os"
	"strings"
	"testing"
	"time"
)

func healthyCluster() *Cluster {
	c := &Cluster{Controller: 1, Now: time.Unix(1e9, 0), Topics: []Topic{
		{Name: "orders", MinISR: 2, Partitions: []Partition{{Leader: 1, Replicas: []int32{1, 2, 3}, ISR: []int32{1, 2, 3}}}},
	}}
	for id := int32(1); id <= 3; id++ {
		c.Nodes = append(c.Nodes, NodeStatus{Node: Node{ID: id, State: NodeUp, Version: "v1", Broker: true, Voter: true}})
	}
	return c
}

func backUpHourly(c *Cluster) {
	for i := range c.Nodes {
		c.Nodes[i].Backup = &Backup{IntervalMs: 3600e3, AgeMs: 3700e3}
	}
}

func checksOf(findings []Finding) string {
	var names []string
	for _, f := range findings {
		names = append(names, f.Check)
	}
	return strings.Join(names, " ")
}

func TestFindings(t *testing.T) {
	for name, test := range map[string]struct {
		change                    func(c *Cluster, third *NodeStatus, p *Partition)
		status, findings, restart string // restart: of node 2
	}{
		"healthy":        {func(*Cluster, *NodeStatus, *Partition) {}, "healthy", "", ""},
		"older release":  {func(_ *Cluster, n *NodeStatus, _ *Partition) { n.State = NodeUnknown }, "unknown", "not_checked", ""},
		"mixed versions": {func(_ *Cluster, n *NodeStatus, _ *Partition) { n.Version = "v2" }, "healthy", "upgrade_unfinished", ""},
		"different claims": {func(c *Cluster, n *NodeStatus, _ *Partition) {
			for i := range c.Nodes {
				c.Nodes[i].IdentityProviders = []IdentityProvider{{Name: "issuer", Rule: "sub"}}
			}
			n.IdentityProviders[0].Rule = "email"
		}, "healthy", "identity_rules_differ", ""},
		"possible loss": {func(c *Cluster, _ *NodeStatus, _ *Partition) {
			c.Topics[0].PossibleLosses = []PossibleLoss{{At: c.Now.Add(-23 * time.Hour)}}
		}, "warning", "records_possibly_lost", ""},
		"old possible loss": {func(c *Cluster, _ *NodeStatus, _ *Partition) {
			c.Topics[0].PossibleLosses = []PossibleLoss{{At: c.Now.Add(-25 * time.Hour)}}
		}, "healthy", "", ""},
		"slow syncs":     {func(_ *Cluster, n *NodeStatus, _ *Partition) { n.SyncWait = &SyncWait{50, 1000} }, "healthy", "syncs_dominate", ""},
		"near a limit":   {func(_ *Cluster, n *NodeStatus, _ *Partition) { n.LimitUsage = map[string]float64{"groups": 0.8} }, "warning", "client_limit_near", ""},
		"within limits":  {func(_ *Cluster, n *NodeStatus, _ *Partition) { n.LimitUsage = map[string]float64{"groups": 0.7} }, "healthy", "", ""},
		"fast syncs":     {func(_ *Cluster, n *NodeStatus, _ *Partition) { n.SyncWait = &SyncWait{95, 200} }, "healthy", "", ""},
		"slow network":   {func(_ *Cluster, n *NodeStatus, _ *Partition) { n.SyncWait = &SyncWait{10, 2000} }, "healthy", "", ""},
		"too few racks":  {func(c *Cluster, _ *NodeStatus, _ *Partition) { c.Topics[0].NotAdaptive = "racks" }, "healthy", "adaptive_inactive", ""},
		"stale metadata": {func(c *Cluster, _ *NodeStatus, _ *Partition) { c.MetadataStale = true }, "unknown", "not_checked", "not_checked"},
		"diverged":       {func(_ *Cluster, n *NodeStatus, _ *Partition) { n.ReplicaFaults.MetadataDiverged = true }, "critical", "metadata_diverged", ""},
		"fenced":         {func(_ *Cluster, n *NodeStatus, _ *Partition) { n.Fenced = true }, "warning", "node_not_ready", "would_lose_min_isr"},
		"lagging voter":  {func(_ *Cluster, n *NodeStatus, _ *Partition) { n.VoterLagging = true }, "warning", "quorum_degraded", "would_lose_quorum"},
		"two voters":     {func(_ *Cluster, n *NodeStatus, _ *Partition) { n.Voter = false }, "warning", "too_few_voters", "no_redundancy"},
		"itself behind":  {func(_ *Cluster, _ *NodeStatus, p *Partition) { p.ISR = []int32{1, 3} }, "warning", "under_replicated", "not_caught_up"},
		"another behind": {func(_ *Cluster, _ *NodeStatus, p *Partition) { p.ISR = []int32{1, 2} }, "warning", "under_replicated", "would_lose_min_isr"},

		"min ISR above the replica count": {func(c *Cluster, _ *NodeStatus, _ *Partition) { c.Topics[0].MinISR = 5 }, "healthy", "", "no_redundancy"},
		"stopping": {func(_ *Cluster, n *NodeStatus, _ *Partition) { n.State = NodeStopping },
			"warning", "node_not_ready quorum_degraded not_checked", "would_lose_quorum would_lose_min_isr"},
		"full disk in the ISR": {func(_ *Cluster, n *NodeStatus, _ *Partition) { n.Disks = []Disk{{State: DiskFull}} },
			"critical", "disk_full", "would_lose_min_isr"},
		"one voter among brokers": {func(c *Cluster, n *NodeStatus, _ *Partition) { c.Nodes[1].Voter, n.Voter = false, false }, "healthy", "", ""},
		"one voter among controllers": {func(c *Cluster, n *NodeStatus, _ *Partition) {
			c.Nodes[1].Voter, n.Voter = false, false
			c.Nodes[1].ControllerRole, n.ControllerRole = true, true
		}, "warning", "too_few_voters", ""},
		"stalled disk": {func(_ *Cluster, n *NodeStatus, _ *Partition) { n.Stalls = []Stall{{"/data", time.Minute}} },
			"critical", "disk_stalled node_not_ready quorum_degraded", "would_lose_quorum would_lose_min_isr"},
		"leader cannot serve": {func(c *Cluster, _ *NodeStatus, _ *Partition) {
			c.Nodes[0].ReplicaFaults.Unserved = []PartitionIssue{{Topic: "orders"}}
		},
			"critical", "partition_offline", ""},
		"unproven replica": {func(_ *Cluster, _ *NodeStatus, p *Partition) {
			p.Leader = NoNode
			p.Unproven = []int32{1}
		},
			"critical", "partition_offline replica_unproven", ""},
		"former leader cannot serve": {func(_ *Cluster, n *NodeStatus, _ *Partition) {
			n.ReplicaFaults.Unserved = []PartitionIssue{{Topic: "orders"}}
		},
			"healthy", "", ""},
		"different replicas": {func(_ *Cluster, n *NodeStatus, _ *Partition) {
			n.ReplicaFaults.Differing = []PartitionIssue{{Topic: "orders"}}
		},
			"critical", "replicas_differ", ""},
		"stalled jobs": {func(_ *Cluster, n *NodeStatus, _ *Partition) {
			n.StalledJobs = []StalledJob{{Job: "tier_manifest"}, {Job: "of a later release"}}
		}, "warning", "upload_failing job_stalled", ""},
		"jobs that fall behind": {func(_ *Cluster, n *NodeStatus, _ *Partition) {
			n.LaggingJobs = []LaggingJob{{Job: "backup"}, {Job: "link"}, {Job: "iceberg"}, {Job: "sorting"}, {Job: "of a later release"}}
		}, "warning", "backup_late link_lagging iceberg_lag job_behind", ""},
		"after a late round": {func(c *Cluster, n *NodeStatus, _ *Partition) {
			backUpHourly(c)
			n.Backup.LateRoundMs = 4000e3
		}, "warning", "backup_late", ""},
		"clone": {func(_ *Cluster, n *NodeStatus, _ *Partition) { n.ObjectStores.TimelineConflict = "stale" },
			"critical", "timeline_conflict", ""},
		"lost objects": {func(_ *Cluster, n *NodeStatus, _ *Partition) { n.TieredTopics = []TieredTopic{{Unavailable: 1}} },
			"critical", "tiered_data_unavailable", ""},
		"expired certificate": {func(c *Cluster, n *NodeStatus, _ *Partition) { n.Certificates = []Certificate{{ExpiresAt: c.Now}} },
			"critical", "certificate_expired", ""},
		"hourly backup on time": {func(c *Cluster, n *NodeStatus, _ *Partition) {
			backUpHourly(c)
			n.Backup.RestorePoint = &RestorePoint{AgeMs: 3700e3, MaxAgeMs: 3900e3}
		}, "healthy", "", ""},
		"hourly backup late": {func(c *Cluster, n *NodeStatus, _ *Partition) {
			backUpHourly(c)
			n.Backup.AgeMs = 4000e3
		}, "warning", "backup_late", ""},
		"broker without backup": {func(c *Cluster, n *NodeStatus, _ *Partition) {
			backUpHourly(c)
			n.Backup = nil
		}, "warning", "restore_point_late", ""},
		"rounds without restore points": {func(c *Cluster, n *NodeStatus, _ *Partition) {
			backUpHourly(c)
			n.Backup.RestorePoint = &RestorePoint{AgeMs: 4000e3, MaxAgeMs: 3900e3}
		}, "warning", "restore_point_late", ""},
		"reassignment in progress": {func(_ *Cluster, _ *NodeStatus, p *Partition) {
			p.ISR = []int32{1, 3}
			p.Adding = []int32{2}
		}, "healthy", "", ""},
		"reassignment to an unregistered broker": {func(_ *Cluster, _ *NodeStatus, p *Partition) {
			p.Replicas = []int32{1, 2, 3, 9}
			p.Adding = []int32{9}
		}, "warning", "reassignment_stalled", ""},
	} {
		c := healthyCluster()
		test.change(c, &c.Nodes[2], &c.Topics[0].Partitions[0])
		if r := Evaluate(c, Options{}); r.Status != test.status || checksOf(r.Findings) != test.findings || r.Healthy != (test.status == Healthy) {
			t.Errorf("%s: %s with %q", name, r.Status, checksOf(r.Findings))
		}
		r, err := CheckRestart(c, 2, Options{})
		if err != nil || checksOf(r.Findings) != test.restart || r.Ready != (test.restart == "") || r.Ready != (r.CaughtUp && r.SafeToStop) {
			t.Errorf("%s: restart check: %+v, %v", name, r, err)
		}
	}
}

func TestHiddenObjectsAreCountedButNotListed(t *testing.T) {
	c := healthyCluster()
	c.Topics = []Topic{{Name: "secret", Partitions: make([]Partition, 100)}, {Name: "public", Partitions: make([]Partition, 100)}}
	r := Evaluate(c, Options{MayDescribe: func(kind Kind, name string) bool { return kind == KindTopic && name == "public" }})
	if f := r.Findings[0]; f.Count != 200 || len(f.Objects) != MaxObjects || f.Objects[0].Name != "public" {
		t.Errorf("%+v", f)
	}
}

// A test of package docs generates the table of ClusterChecks.
func TestManualListsEveryRestartCheck(t *testing.T) {
	page, err := os.ReadFile("../../docs/health.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range RestartChecks {
		if !strings.Contains(string(page), "`"+c.Name+"`") {
			t.Errorf("docs/health.md lacks %s", c.Name)
		}
	}
}

func TestLinkFindingNamesHiddenInternalTopics(t *testing.T) {
	c := healthyCluster()
	c.Nodes[0].Links = []Link{{Name: "hosted", Problems: 1, HidesInternalTopics: true}}
	if f := Evaluate(c, Options{}).Findings[0]; f.Check != linkLagging.Name || !strings.Contains(f.Objects[0].Detail, "hides its internal topics") {
		t.Errorf("%+v", f)
	}
}

func TestLinkFindings(t *testing.T) {
	for want, l := range map[string]Link{
		"":                               {Lag: time.Hour, FirstCopy: true},
		"link_lagging lag 1h0m0s":        {Lag: time.Hour, FirstCopy: true, Stalled: 1},
		"link_access_differs kafka-acls": {Problems: 2, AccessCommands: []string{"kafka-acls"}},
		"link_group_conflict link old":   {Name: "old", Problems: 1, ConflictingGroups: []string{"nightly"}},
	} {
		c := healthyCluster()
		c.Nodes[0].Links = []Link{l}
		findings := Evaluate(c, Options{}).Findings
		if len(findings) != min(len(want), 1) || (want != "" && !strings.HasPrefix(findings[0].Check+" "+findings[0].Objects[0].Detail, want)) {
			t.Errorf("got %+v, want %q", findings, want)
		}
	}
}

func TestConflictingGroupHidesNoOtherProblemOfItsLink(t *testing.T) {
	c := healthyCluster()
	c.Nodes[0].Links = []Link{{Problems: 2, ConflictingGroups: []string{"nightly"}}}
	if findings := Evaluate(c, Options{}).Findings; len(findings) != 2 {
		t.Errorf("%+v", findings)
	}
}

func TestLostQuorumCountsVoters(t *testing.T) {
	c := healthyCluster()
	c.Controller = NoNode
	for i, want := range []string{"3 of 3 voters respond, so", "2 of 3 voters respond, so", "1 of 3 voters are available"} {
		if f := Evaluate(c, Options{}).Findings[0]; f.Check != quorumLost.Name || !strings.HasPrefix(f.Objects[0].Detail, want) {
			t.Errorf("got %+v, want %q", f, want)
		}
		c.Nodes[i].State = NodeUnreachable
	}
}
