package clustertest

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/migration/kafkaimport/disk"
	kafka "github.com/streambus/streambus/migration/kafkaimport/kafkatest"
)

// Node 2's first check finds the corruption before node 3, which has the records, is started. No client reads them.
func TestCorruptImportedSegmentIsRepairedFromReplica(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var batches []kafkaproto.Batch
		for i := range kafkaproto.Offset(9) {
			batches = append(batches, kafka.Batch(i, 3, -1, []byte("value")))
		}
		var nodes [4]*Node
		for id := int32(1); id <= 3; id++ {
			files, both := kafka.Files{}, []int32{2, 3}
			files.AddDirectory("/kafka", id)
			files.AddMetadata("/kafka", append(kafka.Topic("orders", 3, both, both), kafka.Feature("metadata.version", 21), kafka.Broker(2, 2, "/kafka"), kafka.Broker(3, 3, "/kafka"))...)
			settings := []string{"log.dirs=/kafka", fmt.Sprint("node.id=", id), "process.roles=controller"}
			if id > 1 {
				settings = append(settings[:2], "process.roles=broker", "controller.quorum.bootstrap.servers="+clusterAddr(t, nodes[1]))
				files.AddSegment("/kafka/orders-0", batches[:6]...)
				files.AddSegment("/kafka/orders-0", batches[6:]...)
				files["/kafka/orders-0/leader-epoch-checkpoint"] = []byte("0\n1\n3 0\n")
			}
			if id == 2 {
				files["/kafka/orders-0/00000000000000000000.log"][len(batches[0])+7] ^= 2 // base offset 1 becomes 3
			}
			nodes[id] = startNode(t, importFiles(t, files, settings), settings...)
			if id == 2 {
				awaitEngine(t, nodes[2], "the damage is found", func(e *log.Engine) bool { return e.Stats().Linked.DamagedFiles == 1 })
			}
		}
		awaitEngine(t, nodes[2], "the damage is replaced", func(e *log.Engine) bool {
			l, _ := e.Log(kafkaproto.TopicPartition{Topic: kafka.ID("orders")})
			r, err := l.Read(log.ReadRequest{UpTo: 9, MaxBytes: 1 << 20})
			if err != nil {
				return false
			}
			defer r.Release()
			got, err := r.Append(nil)
			return err == nil && bytes.Equal(got, slices.Concat(batches...)) && e.Stats().Linked.UncheckedFiles == 0
		})
	})
}

func importFiles(t *testing.T, files kafka.Files, settings []string) *env.FaultFS {
	t.Helper()
	e, f := bubble.Env(t), env.NewFaultFS(env.NewMem())
	e.FS = f
	cfg, _, err := config.Load(config.Sources{Set: settings})
	if err == nil {
		err = files.Write(f)
	}
	if err == nil {
		_, err = disk.LayoutOf(e, cfg).Import(disk.ImportOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func awaitEngine(t *testing.T, n *Node, what string, ok func(*log.Engine) bool) {
	t.Helper()
	testwait.NoError(t, func() error {
		if engine := n.LogDirs[0].Engine; !ok(engine) {
			return fmt.Errorf("waiting until %s: %+v", what, engine.Stats().Linked)
		}
		return nil
	})
}
