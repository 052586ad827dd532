package compat

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// TestImportOfManySegments: Kafka makes the topics, and the test writes 50,000 segments into their directories, and one of 1 GiB. IMPORT_GB
// is the size of the former together. They lie on a file system of their own, which is mounted anew to empty its caches. DURATION is for how
// long StreamBus is then written to. On a disk that is too small, IMPORT_SPARSE=1 has the records of the former be a megabyte of zeros each, which
// take no room.
func TestImportOfManySegments(t *testing.T) {
	if needLinux(t); !full || os.Getuid() != 0 {
		t.Skip("make compat-full does it, as root")
	}
	const partitions, segments = 100, 500
	gb, err := strconv.Atoi(cmp.Or(os.Getenv("IMPORT_GB"), "8"))
	noError(t, err)
	length, err := time.ParseDuration(cmp.Or(os.Getenv("DURATION"), "1m"))
	noError(t, err)
	one, sparse := recordBatch(randomBytes(4100)), os.Getenv("IMPORT_SPARSE") != ""
	small := one
	if sparse {
		small = recordBatch(make([]byte, 1e6-100))
	}
	disk, emptyCaches := diskWithOwnCaches(t, int64(gb+gb/10+4)<<30)
	s := newSiteOn(t, disk, "log.retention.check.interval.ms=5000")
	startKafka(s)
	createTopic(t, s.kafka, "many", partitions)
	createTopic(t, s.kafka, "large", 1)
	s.kafka.stop()
	each, inLarge := gb*1e9/partitions/segments/len(small), 1<<30/len(one)
	for p := range partitions {
		writeSegments(t, filepath.Join(s.dirs[0], fmt.Sprint("many-", p)), segments, each, small)
	}
	writeSegments(t, filepath.Join(s.dirs[0], "large-0"), 1, inLarge, one)
	files := s.filesOfKafka()

	emptyCaches()
	free, began := mustFree(t, disk), time.Now()
	cmd := exec.Command(program, "import", s.bus.properties)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = t.Output(), t.Output(), dieWithParent()
	noError(t, cmd.Run())
	took, grown := time.Since(began), free-mustFree(t, disk)
	emptyCaches()
	began = time.Now()
	s.bus.start()
	t.Logf("the import took %v (%v of CPU) and %d bytes, the start %v", took, cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime(), grown, time.Since(began))
	settle(t, s.bus, "many")
	settle(t, s.bus, "large")
	w := openWire(t, s.bus.addr)
	large := timeFetch(t, w, "large", 0, inLarge*9/10)
	var times []time.Duration
	for _, n := range rand.Perm(partitions * segments)[:1000] {
		times = append(times, timeFetch(t, w, "many", int32(n/segments), n%segments*each+each/2))
	}
	slices.Sort(times)
	t.Logf("first fetch: %v from the segment of 1 GiB; from 1,000 others the median is %v, the longest %v", large, times[500], times[999])
	reportLatency(t, "import", took, 10*time.Second)
	reportLatency(t, "slowest first fetch", max(large, times[999]), 500*time.Millisecond)
	if grown > 100e6 {
		t.Errorf("the import used %d bytes of disk, want at most 100 MB", grown)
	}

	half := fmt.Sprint(segments / 2 * each * len(small))
	_, err = kadm.NewClient(openClient(t, s.bus)).AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "retention.bytes", Value: &half}}, "many")
	noError(t, err)
	written := 0
	for end := time.Now().Add(length); time.Now().Before(end); written++ {
		w.mustProduce(t, "many", int32(written%partitions), one)
		time.Sleep(20 * time.Millisecond)
	}
	eventually(t, "retention takes half of the segments", func() bool {
		return metric(t, s.bus, "streambus_log_unlinked_files_total") >= partitions*segments/2
	})
	t.Logf("%d batches were written in %v", written, length)
	s.bus.verify()
	sameLines(t, "Kafka's files", files, s.filesOfKafka())
}

func diskWithOwnCaches(t *testing.T, size int64) (disk string, emptyCaches func()) {
	disk, image := t.TempDir(), filepath.Join(t.TempDir(), "image")
	if err := mountExt4(disk, image, size); err != nil {
		leaveOut(t, "mount ext4: %v", err)
	}
	t.Cleanup(func() { noError(t, unmount(disk)) })
	return disk, func() {
		runClient(t, "", "umount", disk)
		runClient(t, "", "dd", "of="+image, "oflag=nocache", "conv=notrunc,fdatasync", "count=0", "status=none")
		runClient(t, "", "mount", "-o", "loop", image, disk)
	}
}

// writeSegments fills the directory of an empty partition with copies of a batch of one record, and with what Kafka keeps beside each segment.
func writeSegments(t *testing.T, dir string, segments, batches int, one []byte) {
	be := binary.BigEndian
	data, none := slices.Repeat(one, batches), make([]byte, 4)
	noProducers := append(be.AppendUint32([]byte{0, 1}, checksum(none)), none...)
	write := func(offset int, suffix string, data []byte) {
		writeWithHoles(t, filepath.Join(dir, fmt.Sprintf("%020d%s", offset, suffix)), data)
	}
	for base := 0; base < segments*batches; base += batches {
		var index []byte
		for i := range batches {
			be.PutUint64(data[i*len(one):], uint64(base+i))
			be.PutUint32(data[i*len(one)+12:], 0) // leader epoch
			index = be.AppendUint32(be.AppendUint32(index, uint32(i)), uint32(i*len(one)))
		}
		write(base, ".log", data)
		write(base, ".index", index[8:])
		write(base, ".timeindex", slices.Concat(one[35:43], none))
		write(base+batches, ".snapshot", noProducers)
	}
}

// writeWithHoles leaves out the blocks that are all zeros.
func writeWithHoles(t *testing.T, path string, data []byte) {
	file, err := os.Create(path)
	noError(t, err)
	var zeros [4096]byte
	from := 0 // of what is not written yet
	for at := 0; at+len(zeros) < len(data); at += len(zeros) {
		if !bytes.Equal(data[at:at+len(zeros)], zeros[:]) {
			continue
		}
		if from < at {
			_, err = file.WriteAt(data[from:at], int64(from))
			noError(t, err)
		}
		from = at + len(zeros)
	}
	_, err = file.WriteAt(data[from:], int64(from))
	noError(t, errors.Join(err, file.Close()))
}

func timeFetch(t *testing.T, w *wire, topic string, partition int32, offset int) time.Duration {
	t.Helper()
	began := time.Now()
	p, err := w.fetch(topic, partition, int64(offset))
	took := time.Since(began)
	if err != nil || len(p.RecordBatches) == 0 || readBatches(t, p.RecordBatches)[0].FirstOffset != int64(offset) {
		t.Fatalf("fetch %s-%d at %d: code %d, %d bytes, %v", topic, partition, offset, p.ErrorCode, len(p.RecordBatches), err)
	}
	return took
}
