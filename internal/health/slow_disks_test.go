package health

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestSlowDiskFindings(t *testing.T) {
	c := healthyCluster()
	third, p := &c.Nodes[2], &c.Topics[0].Partitions[0]
	expect := func(status, findings, restartOfGoodNode string) *Report {
		t.Helper()
		r := Evaluate(c, Options{})
		restart, err := CheckRestart(c, 2, Options{})
		if err != nil || r.Status != status || checksOf(r.Findings) != findings || checksOf(restart.Findings) != restartOfGoodNode {
			t.Fatalf("%s with %q; restart check: %+v, %v", r.Status, checksOf(r.Findings), restart, err)
		}
		return r
	}
	third.ReplicaFaults.SlowDisks = []SlowDisk{{Path: "/data", Latency: 4 * time.Second, Replicas: 1, InSync: 1}}
	expect("healthy", "syncs_slow", "")

	third.ReplicaFaults.SlowDisks[0].Outlier = true
	if o := expect("warning", "disk_slow", "would_lose_quorum would_lose_min_isr").Findings[0].Objects[0]; o.Name != "/data" || *o.Node != 3 {
		t.Errorf("object: %v", o)
	}

	p.ISR = []int32{1, 2}
	p.Slow = []int32{3}
	if f := expect("warning", "disk_slow under_replicated", "would_lose_quorum would_lose_min_isr").Findings[1]; f.CausedBy != "disk_slow" {
		t.Errorf("%+v", f)
	}
	if r, err := CheckRestart(c, 3, Options{}); err != nil || !r.SafeToStop || r.CaughtUp {
		t.Errorf("restart check of the slow node: %+v, %v", r, err)
	}

	p.ISR = []int32{1}
	if f := expect("critical", "under_min_isr disk_slow under_replicated", "not_caught_up would_lose_quorum").Findings[2]; f.CausedBy != "" {
		t.Errorf("the slow disk hides a second fault: %+v", f)
	}
}

func TestProbationIsReportedWithTheTimeLeft(t *testing.T) {
	c := healthyCluster()
	c.Nodes[2].Fenced = true
	c.Nodes[2].ReplicaFaults.Probation = 23 * time.Second
	r := Evaluate(c, Options{})
	if checksOf(r.Findings) != "disk_probation" || !strings.Contains(r.Findings[0].Objects[0].Detail, "23s") {
		t.Errorf("%+v", r.Findings)
	}
}

func TestLateScrubIsReported(t *testing.T) {
	c := healthyCluster()
	c.Nodes[0].Disks = []Disk{{Path: "/data", State: DiskOK}}
	c.Nodes[0].LateScrubs = []string{"/data"}
	if r := Evaluate(c, Options{}); !r.Healthy || checksOf(r.Findings) != "scrub_late" {
		t.Errorf("%s with %q", r.Status, checksOf(r.Findings))
	}
}

func TestCorruptAndSetAsideFilesAreReported(t *testing.T) {
	c := healthyCluster()
	c.Nodes[0].Disks = []Disk{{Path: "/data", State: DiskOK}}
	c.Nodes[0].CorruptFiles = map[string][]string{"/data": {"1.wal", "2.wal", "3.sorted", "4.sorted", "5.wal"}}
	c.Nodes[0].SetAsideFiles = map[string][]string{"/data": {"6.sorted"}}
	r := Evaluate(c, Options{})
	if r.Healthy || checksOf(r.Findings) != "files_corrupt files_set_aside" || !strings.Contains(fmt.Sprint(r.Findings), "3.sorted and 2 more") {
		t.Errorf("%s with %+v", r.Status, r.Findings)
	}
}

func TestCorruptIndexIsReported(t *testing.T) {
	c := healthyCluster()
	c.Nodes[0].Disks = []Disk{{Path: "/data", State: DiskOK}}
	c.Nodes[0].CorruptIndexes = []string{"/data"}
	if r := Evaluate(c, Options{}); r.Healthy || checksOf(r.Findings) != "index_corrupt" {
		t.Errorf("%s with %q", r.Status, checksOf(r.Findings))
	}
}
