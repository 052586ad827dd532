package compat

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

// TestNodeStartsAndDeletesWithoutFreeSpace has another program take every block or inode of a killed node's disk. The node must start, delete
// a topic whose small batches alternate with those of another, and then accept records again.
func TestNodeStartsAndDeletesWithoutFreeSpace(t *testing.T) {
	notKafka(t)
	parallel(t)
	for name, exhaust := range map[string]func(*fullDisk){"blocks": (*fullDisk).takeAll, "inodes": (*fullDisk).takeInodes} {
		t.Run(name, func(t *testing.T) {
			const batches = 500
			d := &fullDisk{t: t, disk: smallDisk(t, "ext4", 128<<20), filler: recordBatch(randomBytes(48_000))}
			b := newBroker(t, "--set", "log.wal.file.bytes=2097152", "--set", "log.dirs.reserve.bytes=8388608")
			b.dir = d.path("data")
			b.start()
			createTopic(t, b, "kept", 1)
			createTopic(t, b, "deleted", 1)
			w := openWire(t, b.addr)
			for range batches {
				w.mustProduce(t, "kept", 0, d.filler)
				w.mustProduce(t, "deleted", 0, d.filler)
			}
			b.kill9()
			exhaust(d)
			b.start()
			if _, err := kadm.NewClient(openClient(t, b)).DeleteTopic(t.Context(), "deleted"); err != nil {
				t.Fatal(err)
			}
			w = openWire(t, b.addr)
			eventually(t, "records are accepted", func() bool {
				_, code, err := w.produce("kept", 0, d.filler)
				return err == nil && code == 0
			})
			for offset := int64(0); offset <= batches; offset += 10 {
				if p, err := w.fetch("kept", 0, offset); err != nil || p.ErrorCode != 0 || len(p.RecordBatches) < len(d.filler) {
					t.Fatalf("fetch at %d: code %d, %v", offset, p.ErrorCode, err)
				}
			}
		})
	}
}

func (d *fullDisk) takeInodes() {
	var err error
	for n := 0; err == nil; n++ {
		err = os.WriteFile(d.path(fmt.Sprint(n)), nil, 0o600)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		d.t.Fatal(err)
	}
}

// TestTieredReplayOnFullDisk has another program fill the disk. The read cache must give up its files, and a replay must succeed without
// the reserve files. Producers and the cache must resume when the space returns.
func TestTieredReplayOnFullDisk(t *testing.T) {
	notKafka(t)
	parallel(t)
	const batches = 80
	d := &fullDisk{t: t, disk: smallDisk(t, "ext4", 640<<20), filler: recordBatch(randomBytes(900_000))}
	b := newBroker(t, "--set", "remote.log.storage.system.enable=true", "--set", "remote.log.storage.url=file://"+t.TempDir(),
		"--set", "log.retention.check.interval.ms=500", "--set", "log.wal.recycle.bytes=0", "--set", "node.memory.bytes=268435456")
	b.dir = d.path("data")
	b.start()
	createTopic(t, b, "old", 1, "remote.storage.enable", "true", "segment.bytes", "4194304", "local.retention.bytes", "1")
	w := openWire(t, b.addr)
	for range batches {
		w.mustProduce(t, "old", 0, d.filler)
	}
	eventually(t, "the records are offloaded", func() bool { return offsetAt(t, b, "old", 0, -4) > batches-10 })
	isCached := func() bool { return apparentSize(t, d.path("data/cold")) > 0 }
	replay := func() (cached bool) {
		for offset := range int64(batches) {
			eventually(t, "a batch is downloaded", func() bool {
				p, err := w.fetch("old", 0, offset)
				if err != nil || p.ErrorCode != 0 {
					t.Fatalf("fetch at %d: code %d, %v", offset, p.ErrorCode, err)
				}
				return len(p.RecordBatches) >= len(d.filler)
			})
		}
		return isCached()
	}
	eventually(t, "the cache uses the disk", replay)
	noError(t, takeRoom(d.path("other"), 8<<20))
	eventually(t, "the idle cache has removed its files", func() bool { return !isCached() })
	noError(t, takeRoom(d.path("more"), 8<<20))
	cached := replay()
	if files, err := os.ReadDir(d.path("data/reserve")); cached || len(files) != 64 {
		t.Errorf("cached on a full disk: %v; %d reserve files are left; error %v", cached, len(files), err)
	}
	noError(t, errors.Join(os.Remove(d.path("other")), os.Remove(d.path("more"))))
	eventually(t, "records are accepted", func() bool {
		_, code, err := w.produce("old", 0, d.filler)
		return err == nil && code == 0
	})
	eventually(t, "the cache uses the disk again", replay)

	b.kill9()
	d.takeAll()
	b.start()
	if files, err := os.ReadDir(d.path("data/reserve")); len(files) != 64 {
		t.Errorf("%d reserve files are left after a startup that could use the cache's space; error %v", len(files), err)
	}
}
