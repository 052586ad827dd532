package compat

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	largeTopic       = "weeks"
	largePartitions  = 12
	largeRecordBytes = 50_000
)

// letters is what the records of the large topic are cut from, so that the test need not keep them.
type letters []byte

func newLetters() letters {
	l, random := make(letters, 1<<20+largeRecordBytes), rand.New(rand.NewPCG(1, 2))
	for i := range l {
		l[i] = byte('a' + random.IntN(26))
	}
	return l
}

// value differs for each of the first million records. Those of one batch do not overlap, so packing cannot shrink them.
func (l letters) value(partition int, offset int64) []byte {
	const stride = 40_503 // odd
	return l[(offset*largePartitions+int64(partition))*stride%(1<<20):][:largeRecordBytes]
}

// TestLargeTopicIsOffloaded writes 20 GB (TIERS_GB) with a local retention of 64 MiB per partition. The remote read cache has 512 MiB
// instead of a twentieth of the disk.
func TestLargeTopicIsOffloaded(t *testing.T) {
	onlyInFull(t)
	notKafka(t)
	gigabytes := 20.0
	fmt.Sscan(os.Getenv("TIERS_GB"), &gigabytes)
	each, text := int64(gigabytes*1e9)/largeRecordBytes/largePartitions+1, newLetters()
	b := startBroker(t, "--set", "remote.log.storage.system.enable=true", "--set", "remote.log.storage.url=file://"+t.TempDir(),
		"--set", "remote.log.storage.cache.bytes="+strconv.Itoa(512<<20))
	createTopic(t, b, largeTopic, largePartitions, "remote.storage.enable", "true", "local.retention.bytes", strconv.Itoa(64<<20))
	client := openClient(t, b, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(2000))
	ends, began := make([]int64, largePartitions), time.Now()
	for offset := range each {
		for p := range ends {
			client.Produce(t.Context(), &kgo.Record{Topic: largeTopic, Partition: int32(p), Value: text.value(p, offset)}, func(_ *kgo.Record, err error) {
				if err != nil {
					t.Error(err)
				}
			})
			ends[p]++
		}
	}
	noError(t, client.Flush(t.Context()))
	written := time.Now()
	eventuallyWithin(t, 5*time.Minute, "the data directory has at most 3.5 GB", func() bool {
		time.Sleep(time.Second)
		return apparentSize(t, b.dir) <= 3.5e9
	})
	t.Logf("written in %v; %v later the data directory has %d MB", written.Sub(began).Round(time.Second), time.Since(written).Round(time.Second), apparentSize(t, b.dir)/1e6)
	t.Run("read", func(t *testing.T) {
		for _, c := range allClients(t) {
			t.Run(c.Name, func(t *testing.T) {
				t.Parallel()
				text.readAll(t, startDriver(t, b, c), ends)
			})
		}
	})
	if size := apparentSize(t, b.dir); size > 3.5e9 {
		t.Errorf("after all have read, the data directory has %d MB", size/1e6)
	}
}

// readAll has a driver write the topic into a pipe, and compares what comes out of that.
func (l letters) readAll(t *testing.T, d *driver, ends []int64) {
	defer d.quit()
	d.within = 30 * time.Minute
	path := filepath.Join(t.TempDir(), "read")
	noError(t, syscall.Mkfifo(path, 0o600))
	pipe, err := os.OpenFile(path, os.O_RDWR, 0) // for writing too: so it opens before the driver has
	noError(t, err)
	var comparing sync.WaitGroup
	defer comparing.Wait()
	defer pipe.Close()
	same := make(chan error, 1)
	comparing.Go(func() {
		same <- l.compare(pipe, ends[0])
		_, _ = io.Copy(io.Discard, pipe) // the driver must get to its end
	})
	var got struct{ Count int64 }
	d.must("consume_file", fields{"topic": largeTopic, "ends": ends, "path": path}, &got)
	if want := ends[0] * largePartitions; got.Count != want {
		t.Fatalf("%d records of %d", got.Count, want)
	}
	noError(t, <-same)
}

// compare reads so many lines of "partition TAB value" of each partition.
func (l letters) compare(from io.Reader, each int64) error {
	lines, next := bufio.NewReaderSize(from, 1<<20), make([]int64, largePartitions)
	for range each * largePartitions {
		line, err := lines.ReadSlice('\n')
		if err != nil {
			return err
		}
		number, value, _ := bytes.Cut(line[:len(line)-1], []byte("\t"))
		p, err := strconv.Atoi(string(number))
		if err != nil || p < 0 || p >= largePartitions || next[p] == each || !bytes.Equal(value, l.value(p, next[p])) {
			return fmt.Errorf("after offsets %v came %.80q", next, line)
		}
		next[p]++
	}
	return nil
}
