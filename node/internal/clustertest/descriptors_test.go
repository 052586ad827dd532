package clustertest

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestLackOfDescriptorsDelaysWrites(t *testing.T) {
	t.Parallel()
	for _, suffix := range []string{".wal", "/wal", "index.seal"} {
		bubble.Run(t, suffix, func(t *testing.T) {
			disk := env.NewFaultFS(env.NewMem())
			n := startNode(t, disk, "log.wal.file.bytes=1048576", "log.wal.recycle.bytes=0", "log.packing.enable=false")
			c := client(t, n, kgo.ProducerBatchCompression(kgo.NoCompression()))
			produce(t, c, "orders", "first")
			var failures atomic.Int32
			end := time.Now().Add(3 * time.Second)
			fail := func(name string) error {
				if !strings.HasSuffix(name, suffix) || time.Now().After(end) {
					return nil
				}
				failures.Add(1)
				return syscall.EMFILE
			}
			disk.Set(env.FaultHooks{Create: fail, SyncDir: fail})
			for range 4 {
				produce(t, c, "orders", strings.Repeat("v", 500_000))
			}
			time.Sleep(5 * time.Second)
			e := n.LogDirs[0].Engine
			if failures.Load() == 0 || e.Failed() != nil || e.Stats().Seals == 0 {
				t.Errorf("%d seals after %d failures: %v", e.Stats().Seals, failures.Load(), e.Failed())
			}
		})
	}
}
