package monitor

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/health/production"
)

// readyInput has voters 0 to 2 in racks a, b and c, and broker 3 in rack a.
func readyInput() *productionInput {
	in := &productionInput{
		cluster: &health.Cluster{Now: time.Unix(9, 0), Topics: []health.Topic{{Name: "orders", MinISR: 2, Partitions: []health.Partition{{Replicas: []int32{0, 1, 2}}}}}},
		nodes:   map[int32]*production.Node{},
		configs: func(controller.ConfigKind, string) map[string]string { return nil },
	}
	for id, rack := range []string{"a", "b", "c", "a"} {
		in.nodes[int32(id)] = production.NewNode(rack)
		in.cluster.Nodes = append(in.cluster.Nodes, health.NodeStatus{Node: health.Node{
			ID: int32(id), State: health.NodeUp, Broker: true, Voter: id < 3, Backup: &health.Backup{LastSuccess: time.Unix(1, 0)},
			Disks: []health.Disk{{State: health.DiskOK, TotalBytes: 100e6, FreeBytes: 20e6}},
		}})
	}
	in.nodes[0].RestorePoint = time.Unix(1, 0)
	return in
}

func TestProductionChecks(t *testing.T) {
	all := func(string) bool { return true }
	in := readyInput()
	if r := in.evaluate(all); !r.Ready {
		t.Fatalf("not ready: %+v", r)
	}
	var n *health.NodeStatus
	var topic *health.Topic
	set := func(key, value string) {
		in.configs = func(controller.ConfigKind, string) map[string]string { return map[string]string{key: value} }
	}
	for want, change := range map[string]func(){ // check, status and text
		"replication failed orders: replication factor 2":       func() { topic.Partitions[0].Removing = []int32{2} },
		"replication failed brokers: 2":                         func() { in.cluster.Nodes = in.cluster.Nodes[:2] },
		"min_isr failed replicas=1":                             func() { topic.MinISR = 1 },
		"min_isr failed replicas=3":                             func() { topic.MinISR = 3 },
		"min_isr failed cluster default":                        func() { set("min.insync.replicas", "1") },
		"racks failed node 2: broker.rack":                      func() { in.nodes[2].Rack = "" },
		"racks failed with brokers: 2":                          func() { in.nodes[2].Rack = "b" },
		"racks failed a has 2 of the 3 replicas":                func() { topic.Partitions[0].Replicas[2] = 3 },
		"racks failed a has 2 of the 4 voters":                  func() { in.cluster.Nodes[3].Voter = true },
		"racks not_checked node 2 sent no result":               func() { in.nodes[2] = nil },
		"voters failed voters: 2":                               func() { n.Voter = false },
		"voters failed behind":                                  func() { n.VoterLagging = true },
		"tls failed node 2: plaintext":                          func() { in.nodes[2].Fail(production.TLS, "plaintext") },
		"tls failed expired":                                    func() { n.Certificates = []health.Certificate{{}} },
		"tls not_checked unreachable":                           func() { n.State = health.NodeUnreachable },
		"tls not_checked no active controller":                  func() { in.cluster.Controller = health.NoNode },
		"tls not_checked out of date":                           func() { in.cluster.MetadataStale = true },
		"memory not_checked node 2 sent no result":              func() { delete(in.nodes[2].Findings, production.Memory) },
		"disk_headroom failed 19 MB of 100 MB":                  func() { n.Disks[0].FreeBytes-- },
		"disk_headroom failed I/O error":                        func() { n.Disks[0] = health.Disk{State: health.DiskFailed, Error: "I/O error"} },
		"disk_headroom not_checked unknown":                     func() { n.Disks[0] = health.Disk{State: health.DiskUnknown} },
		"disk_headroom not_checked stalled":                     func() { n.Stalls = []health.Stall{{}} },
		"backups failed backup.enable":                          func() { n.Backup = nil },
		"backups failed no complete backup":                     func() { n.Backup.Error = "failed" },
		"backups failed no restore point":                       func() { n.Backup.RestorePoint = &health.RestorePoint{AgeMs: 1} },
		"backups failed conflict":                               func() { n.ObjectStores.TimelineConflict = "conflict" },
		"backups not_checked not completed":                     func() { n.Backup = &health.Backup{} },
		"backups not_checked no restore point":                  func() { in.nodes[0].RestorePoint = time.Time{} },
		"backups not_checked since the last start":              func() { in.nodes[2].FirstBackupRound = time.Unix(2, 0) },
		"unsafe_settings failed orders: unclean":                func() { set("unclean.leader.election.enable", "true") },
		"flush_policy failed orders: the flush policy is never": func() { set("flush.policy", "never") },
		"flush_policy failed is interval":                       func() { set("flush.policy", "interval") },
		"feature_levels failed level 1":                         func() { in.cluster.Features = []health.Feature{{Level: 1, Max: 2}} },
		"preview_features failed orders: diskless":              func() { set("diskless.enable", "true") },
	} {
		in = readyInput()
		n = &in.cluster.Nodes[2]
		topic = &in.cluster.Topics[0]
		change()
		words := strings.SplitN(want, " ", 3)
		r := in.evaluate(all)
		got := r.Result(words[0])
		if details := fmt.Sprint(slices.Concat(got.Findings, got.Unchecked)); r.Ready || got.Status != words[1] || !strings.Contains(details, words[2]) {
			t.Errorf("want %s, got %s %s", want, got.Status, details)
		}
		if hidden := in.evaluate(func(string) bool { return false }); hidden.Summary != r.Summary || strings.Contains(fmt.Sprint(hidden), "orders") {
			t.Errorf("%s, with a hidden topic: %+v", want, hidden)
		}
	}
}
