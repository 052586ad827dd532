package compat

// Power cuts of a real file system. The shutdown ioctl discards the page cache's dirty data and the uncommitted journal. Writes that the
// loop device has completed survive, as on a disk without a volatile cache; log/ and test/sim/ test torn and reordered writes.

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"unsafe"

	"github.com/twmb/franz-go/pkg/kadm"
)

// powerCutConfigs are the broker properties with which no acknowledged record may be lost.
var powerCutConfigs = map[string][]string{
	"buffered": {"log.wal.io=buffered"},
	"direct":   {"log.wal.io=direct"},
}

// powerCutFileSystems have the commands that create them.
var powerCutFileSystems = map[string][]string{
	"ext4": {"mkfs.ext4", "-q", "-O", "has_journal"},
	"xfs":  {"mkfs.xfs", "-q"},
}

const (
	powerCutPartitions = 4
	powerCutProducers  = 8
	powerCutFileBytes  = 1 << 20
	powerCutTopics     = 4 // each round writes its own topic; this many are kept and checked
)

func TestPowerCutKeepsAcknowledgedRecords(t *testing.T) {
	t.Parallel()
	rounds := powerCutRounds(t)
	for fileSystem := range powerCutFileSystems {
		for name, properties := range powerCutConfigs {
			t.Run(fileSystem+"/"+name, func(t *testing.T) {
				t.Parallel()
				site := newPowerCutSite(t, fileSystem, properties...)
				for round := range rounds {
					if lost := site.runRound(round); len(lost) > 0 {
						t.Fatalf("round %d lost %d acknowledged batches; the first is %s", round, len(lost), lost[0])
					}
				}
				site.broker.verify()
			})
		}
	}
}

// This is the control of the test above. A cut can happen to follow a sync, so it may take several rounds.
func TestPowerCutLosesUnsyncedRecords(t *testing.T) {
	t.Parallel()
	for fileSystem := range powerCutFileSystems {
		t.Run(fileSystem, func(t *testing.T) {
			t.Parallel()
			site := newPowerCutSite(t, fileSystem, "log.flush.policy=never")
			for round := range 20 {
				if lost := site.runRound(round); len(lost) > 0 {
					t.Logf("round %d lost %d batches", round, len(lost))
					return
				}
			}
			t.Error("no unsynced record was lost, so these power cuts prove nothing")
		})
	}
}

func powerCutRounds(t *testing.T) int {
	if text := os.Getenv("POWER_CUT_ROUNDS"); text != "" {
		rounds, err := strconv.Atoi(text)
		if err != nil || rounds < 1 {
			t.Fatalf("POWER_CUT_ROUNDS=%s: want a positive number", text)
		}
		return rounds
	}
	if full {
		return 100
	}
	return 3
}

// powerCutSite is a broker on its own file system.
type powerCutSite struct {
	t      *testing.T
	disk   *loopDisk
	broker *broker
	admin  *kadm.Client
	loads  []*powerCutLoad
}

func newPowerCutSite(t *testing.T, fileSystem string, properties ...string) *powerCutSite {
	notKafka(t)
	disk := newLoopDisk(t, fileSystem)
	b := newBroker(t, "--set", fmt.Sprint("log.wal.file.bytes=", powerCutFileBytes))
	for _, property := range properties {
		b.flags = append(b.flags, "--set", property)
	}
	b.dir = filepath.Join(disk.dir, "data")
	b.start()
	return &powerCutSite{t: t, disk: disk, broker: b}
}

// runRound cuts the power under load, restarts the broker, and returns the acknowledged batches that are missing or changed.
func (s *powerCutSite) runRound(round int) (lost []string) {
	t, b := s.t, s.broker
	s.admin = kadm.NewClient(openClient(t, b))
	defer s.admin.Close()
	if len(s.loads) == powerCutTopics {
		s.deleteTopic(s.loads[0].topic)
		s.loads = s.loads[1:]
	}
	load := &powerCutLoad{topic: fmt.Sprint("round-", round)}
	s.loads = append(s.loads, load)
	createTopic(t, b, load.topic, powerCutPartitions)
	s.makeSpareFiles()

	const recycled = "streambus_log_recycled_files_total"
	before := metric(t, b, recycled)
	for load.bytes == 0 || metric(t, b, recycled) == before { // a background job may recycle a file before the first write
		if load.bytes > 100*powerCutFileBytes {
			t.Fatal("no WAL file was recycled")
		}
		load.run(t, b, powerCutFileBytes, func() error { return nil })
	}
	expectPacked(t, load.topic, b)
	load.run(t, b, 1+rand.IntN(6*powerCutFileBytes), s.disk.cutPower) // may outlast the spares, so that new files are cut too
	b.process.Kill()                                                  // it may have exited on the I/O errors

	s.disk.remount(t)
	b.start()
	for _, load := range s.loads {
		lost = append(lost, load.lost(t, b)...)
	}
	return lost
}

// makeSpareFiles fills WAL files and deletes their records, so that the next writes overwrite old frames.
func (s *powerCutSite) makeSpareFiles() {
	scratch := &powerCutLoad{topic: "scratch"}
	createTopic(s.t, s.broker, scratch.topic, powerCutPartitions)
	scratch.run(s.t, s.broker, 4*powerCutFileBytes, func() error { return nil })
	s.deleteTopic(scratch.topic)
	eventually(s.t, "WAL files are kept for reuse", func() bool { return metric(s.t, s.broker, "streambus_log_spare_files") >= 2 })
}

func (s *powerCutSite) deleteTopic(topic string) {
	_, err := s.admin.DeleteTopic(s.t.Context(), topic)
	noError(s.t, err)
}

// powerCutLoad writes a topic with acks=all, and remembers the acknowledged batches.
type powerCutLoad struct {
	topic string

	mu    sync.Mutex
	acked [powerCutPartitions][]powerCutBatch
	bytes int // without those that packing removes
}

type powerCutBatch struct {
	offset int64
	data   []byte
}

// run produces until more bytes are acknowledged, and then calls atEnd at once, while other requests are in flight. Later
// acknowledgements do not count: a machine without power sends none.
func (l *powerCutLoad) run(t *testing.T, b *broker, more int, atEnd func() error) {
	limit := l.bytes + more
	var wires []*wire
	for range powerCutProducers {
		wires = append(wires, openWire(t, b.addr))
	}
	produce := func(w *wire) (proceed bool) {
		partition := rand.Int32N(powerCutPartitions)
		data, size := mixedSizeBatch(partition > 0)
		offset, code, err := w.produce(l.topic, partition, data)
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.bytes >= limit {
			return false
		}
		if err != nil || code != 0 {
			t.Errorf("produce to %s-%d: code %d, %v", l.topic, partition, code, err)
			return false
		}
		l.acked[partition] = append(l.acked[partition], powerCutBatch{offset, data})
		if l.bytes += size; l.bytes < limit {
			return true
		}
		if err := atEnd(); err != nil {
			t.Error(err)
		}
		for _, w := range wires {
			w.close()
		}
		return false
	}
	var producers sync.WaitGroup
	for _, w := range wires {
		producers.Go(func() {
			for produce(w) {
			}
		})
	}
	producers.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

// mixedSizeBatch returns a batch of random values, from 70 bytes to 256 KB in all, with small sizes the most frequent. If it is packable,
// as many zeros follow each value, so that the leader packs it unless it is small. size excludes them.
func mixedSizeBatch(packable bool) (batch []byte, size int) {
	var seed [32]byte
	binary.BigEndian.PutUint64(seed[:], rand.Uint64())
	random, maxBytes := rand.NewChaCha8(seed), 8<<rand.IntN(13)
	values := make([][]byte, 1+rand.IntN(8))
	zeros := 0
	for i := range values {
		values[i] = make([]byte, 1+rand.IntN(maxBytes))
		_, _ = random.Read(values[i])
		if packable {
			zeros += len(values[i])
			values[i] = append(values[i], make([]byte, len(values[i]))...)
		}
	}
	batch = recordBatch(values...)
	return batch, len(batch) - zeros
}

func (l *powerCutLoad) lost(t *testing.T, b *broker) (lost []string) {
	const assignedBytes = 16 // offset, length and leader epoch
	w := openWire(t, b.addr)
	defer w.close()
	for partition, end := range endOffsets(t, b, l.topic, powerCutPartitions) {
		stored := map[int64][]byte{}
		for next := int64(0); next < end; {
			p, err := w.fetch(l.topic, int32(partition), next)
			batches := readBatches(t, p.RecordBatches)
			if err != nil || p.ErrorCode != 0 || len(batches) == 0 {
				t.Fatalf("fetch from %s-%d at %d of %d: %d batches, code %d, %v", l.topic, partition, next, end, len(batches), p.ErrorCode, err)
			}
			for _, batch := range batches {
				if batch.FirstOffset != next {
					t.Fatalf("%s-%d: got offset %d, want %d", l.topic, partition, batch.FirstOffset, next)
				}
				stored[next] = batch.AppendTo(nil)[assignedBytes:]
				next += int64(batch.NumRecords)
			}
		}
		for _, want := range l.acked[partition] {
			if !bytes.Equal(stored[want.offset], want.data[assignedBytes:]) {
				lost = append(lost, fmt.Sprintf("offset %d of %s-%d, which ends at %d", want.offset, l.topic, partition, end))
			}
		}
	}
	return lost
}

// loopDisk is a file system in a sparse image file. It is unmounted with the test.
type loopDisk struct{ image, dir string }

func newLoopDisk(t *testing.T, fileSystem string) *loopDisk {
	if os.Getuid() != 0 {
		leaveOut(t, "only root can mount a file system")
	}
	mkfs := powerCutFileSystems[fileSystem]
	needTool(t, mkfs[0])
	d := &loopDisk{image: filepath.Join(t.TempDir(), "image"), dir: t.TempDir()}
	noError(t, os.WriteFile(d.image, nil, 0o600))
	noError(t, os.Truncate(d.image, 2<<30))
	runClient(t, "", append(slices.Clone(mkfs), d.image)...)
	if err := d.mount(); err != nil {
		if known, _ := os.ReadFile("/proc/filesystems"); !slices.Contains(strings.Fields(string(known)), fileSystem) {
			t.Skipf("the kernel does not support %s", fileSystem)
		}
		leaveOut(t, "no usable loop device: %v", err)
	}
	t.Cleanup(func() { d.unmount(t) })
	return d
}

func (d *loopDisk) mount() error {
	if out, err := exec.Command("mount", "-o", "loop", d.image, d.dir).CombinedOutput(); err != nil {
		return fmt.Errorf("mount: %w: %s", err, out)
	}
	return nil
}

// unmount retries, because a process that another test is starting holds copies of all descriptors until its exec.
func (d *loopDisk) unmount(t *testing.T) {
	var err error
	eventually(t, "the file system is unused", func() bool {
		err = unmount(d.dir)
		return !errors.Is(err, syscall.EBUSY)
	})
	noError(t, err)
}

// remount replaces a file system that was shut down. Mount namespaces that other tests have created hold copies of its mount, and until
// those are gone, mount would return the same failed instance. Removing the mount point detaches them.
func (d *loopDisk) remount(t *testing.T) {
	d.unmount(t)
	noError(t, os.Remove(d.dir))
	noError(t, os.Mkdir(d.dir, 0o755))
	eventually(t, "the loop device is released", func() bool { return len(runClient(t, "", "losetup", "--associated", d.image)) == 0 })
	noError(t, d.mount())
}

// cutPower stops the file system without writing its data or its journal.
func (d *loopDisk) cutPower() error {
	const shutdown = 0x8004587d // EXT4_IOC_SHUTDOWN and XFS_IOC_GOINGDOWN
	noLogFlush := uint32(2)
	root, err := os.Open(d.dir)
	if err != nil {
		return err
	}
	defer root.Close()
	var own, parent syscall.Stat_t
	if syscall.Fstat(int(root.Fd()), &own) != nil || syscall.Stat(filepath.Dir(d.dir), &parent) != nil || own.Dev == parent.Dev {
		return fmt.Errorf("%s is not a mount point: refusing to shut down the machine's file system", d.dir)
	}
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, root.Fd(), shutdown, uintptr(unsafe.Pointer(&noLogFlush))); errno != 0 {
		return fmt.Errorf("shut down %s: %w", d.dir, errno)
	}
	return nil
}
