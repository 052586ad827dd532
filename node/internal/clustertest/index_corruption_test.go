package clustertest

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// flipFirstBit changes a file in place, and returns its original contents.
func flipFirstBit(t *testing.T, disk env.FS, path string) string {
	t.Helper()
	data, err := disk.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	f, err := disk.OpenReadWrite(path)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteVAt([][]byte{{data[0] ^ 1}}, 0)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestCorruptIndexIsRepairedOrHandsOver(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c, onCall := startHealthCluster(t, "log.scrub.interval.ms=1000", "min.insync.replicas=2", "auto.leader.rebalance.enable=false")
		s := &stallCluster{t: t, nodes: c.nodes}
		s.createTopic("orders", 2, 1, 3)
		s.write(c.nodes[1], "orders", "before")
		disk, dir := c.disks[2], filepath.Join(c.nodes[2].LogDirs[0].Path, "index")
		var table string
		testwait.Until(t, "a table has parity", func() bool {
			names, _ := disk.List(dir)
			i := slices.IndexFunc(names, func(name string) bool { return strings.HasSuffix(name, ".parity") })
			if i >= 0 {
				table = filepath.Join(dir, strings.TrimSuffix(names[i], ".parity"))
			}
			return i >= 0
		})

		epoch := partitionOf(c.nodes[1].Quorum().Image(), "orders").LeaderEpoch
		intact := flipFirstBit(t, disk, table)
		testwait.Until(t, "the table is repaired", func() bool {
			data, _ := disk.ReadFile(table)
			return string(data) == intact
		})
		onCall.clears()
		if now := partitionOf(c.nodes[1].Quorum().Image(), "orders"); now.LeaderEpoch != epoch {
			t.Errorf("the repair has changed the partition to %+v", now)
		}

		flipFirstBit(t, disk, table)
		flipFirstBit(t, disk, table+".parity")
		s.awaitState("orders", 1, 1, 3)
		s.write(c.nodes[1], "orders", "during")
		onCall.finds("index_corrupt data")
		onCall.await("the cause of the missing replica", func(r *health.Report) bool {
			return slices.ContainsFunc(r.Findings, func(f health.Finding) bool { return f.CausedBy == "index_corrupt" })
		})
		if err := c.nodes[2].Monitor.MayRestart(t.Context(), nil); err != nil {
			t.Errorf("the remedy is refused: %v", err)
		}

		stopNode(t, c.nodes[2])
		c.start(2)
		s.nodes = c.nodes
		if r := c.nodes[2].LogDirs[0].Engine.Recovery(); !r.Rebuilt {
			t.Errorf("the restart has not rebuilt the index: %+v", r)
		}
		s.awaitReturn(2, "orders")
		s.awaitValues(2, "orders", "before", "during")
		onCall.clears()
		await(t, "no mark is left", c.nodes[1:], func(img *controller.Image) bool { return !controller.SlowReplicas{Image: img}.Exist() })
	})
}

func TestCorruptAndSetAsideFilesAreInHealthUntilTheyAreGone(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c, onCall := startHealthCluster(t, "log.scrub.interval.ms=1000")
		s := &stallCluster{t: t, nodes: c.nodes}
		s.createTopic("orders", 2, 1, 3)
		s.write(c.nodes[1], "orders", "before")
		disk, dir := c.disks[2], c.nodes[2].LogDirs[0].Path
		stopNode(t, c.nodes[2])
		aside, wal := filepath.Join(dir, "set-aside"), filepath.Join(dir, "wal", "0000000001.wal")
		if err := errors.Join(disk.MkdirAll(aside), disk.WriteFileAtomic(filepath.Join(aside, "0000000007.sorted"), nil)); err != nil {
			t.Fatal(err)
		}
		flipFirstBit(t, disk, wal)
		c.start(2)
		s.nodes = c.nodes
		onCall.finds("files_set_aside data")
		testwait.Until(t, "the corrupt file is replaced", func() bool {
			_, err := disk.Size(wal)
			return err != nil
		})
		if err := disk.RemoveAll(aside); err != nil {
			t.Fatal(err)
		}
		s.awaitValues(2, "orders", "before")
		onCall.clears()
	})
}
