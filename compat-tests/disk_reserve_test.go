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
