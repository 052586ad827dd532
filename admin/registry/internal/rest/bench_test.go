package rest_test

import (
	"bufio"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// cpuTime returns the CPU time of the whole process during work, without child processes.
func cpuTime(b *testing.B, work func()) time.Duration {
	var before, after syscall.Rusage
	check(b, syscall.Getrusage(syscall.RUSAGE_SELF, &before))
	work()
	check(b, syscall.Getrusage(syscall.RUSAGE_SELF, &after))
	return time.Duration(after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano())
}

func liveHeap() float64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc)
}

const schemas = 100_000

// BenchmarkLargeRegistry restarts a node with 100,000 schemas of 1 KB, and reads them by id. The empty response shows HTTP's share.
func BenchmarkLargeRegistry(b *testing.B) {
	f := start(b, embedded.Options{Dir: b.TempDir(), Topics: map[string]int{schemasTopic: 1}})
	empty := liveHeap()
	var fields []string
	for i := range 27 {
		fields = append(fields, fmt.Sprintf(`{"name":"field_%02d","type":"string"}`, i))
	}
	text := avroRecord("R%06d", strings.Join(fields, ","))
	line := `{"keytype":"SCHEMA","subject":"s%d","version":1,"magic":1} {"subject":"s%d","version":1,"id":%d,` + schemaField(text) + `,"deleted":false}` + "\n"
	var lines strings.Builder
	for id := 1; id <= schemas; id++ {
		if fmt.Fprintf(&lines, line, id, id, id, id); id%1000 == 0 {
			check(b, f.write(lines.String()))
			lines.Reset()
		}
	}
	check(b, f.Node(1).Stop(b.Context()))
	load := cpuTime(b, func() {
		check(b, f.Restart(b.Context()))
		testwait.Until(b, "the registry is loaded", func() bool {
			status, _ := f.call(fmt.Sprint("GET /schemas/ids/", schemas))
			return status == 200
		})
	})
	heap := liveHeap() - empty

	for name, path := range map[string]string{"by id": "/schemas/ids/", "empty response": "/?ignored="} {
		b.Run(name, func(b *testing.B) {
			client := exec.CommandContext(b.Context(), os.Args[0])
			client.Env = append(os.Environ(), fmt.Sprintf("%s=%s %s %d", readerVariable, strings.TrimPrefix(f.url, "http://"), path, b.N))
			client.Stderr = os.Stderr
			reads := cpuTime(b, func() { check(b, client.Run()) })
			b.ReportMetric(float64(reads.Microseconds())/float64(b.N), "cpu-µs/read")
			b.ReportMetric(load.Seconds(), "cpu-s/load")
			b.ReportMetric(heap/float64(schemas*len(text)), "heap/text")
		})
	}
}

// readerVariable turns the test binary into the benchmark's client, whose CPU time then does not count as the server's.
const readerVariable = "REGISTRY_BENCHMARK_READER"

func TestMain(m *testing.M) {
	const connections = 16
	var address, path string
	var reads int
	if _, err := fmt.Sscan(os.Getenv(readerVariable), &address, &path, &reads); err != nil {
		os.Exit(m.Run())
	}
	var running sync.WaitGroup
	for first := range connections {
		running.Go(func() {
			c, err := net.Dial("tcp", address)
			if err != nil {
				log.Fatal(err)
			}
			responses := bufio.NewReader(c)
			for i := first; i < reads; i += connections {
				fmt.Fprintf(c, "GET %s%d HTTP/1.1\r\nHost: localhost\r\n\r\n", path, 1+i*7919%schemas)
				resp, err := http.ReadResponse(responses, nil)
				if err != nil || resp.StatusCode != 200 {
					log.Fatal(resp, err)
				}
				_, _ = io.Copy(io.Discard, resp.Body)
			}
		})
	}
	running.Wait()
}

// BenchmarkValidation sends the same uncompressed batch of 16 KB to a topic with validation and to one without, in turns.
func BenchmarkValidation(b *testing.B) {
	for _, size := range []int{100, 1000} {
		b.Run(fmt.Sprint(size, "B"), func(b *testing.B) {
			f := start(b, embedded.Options{Dir: b.TempDir(), Config: map[string]string{"log.flush.policy": "never", "log.wal.file.bytes": "134217728"}})
			check(b, f.createTopic("on", validateValues), f.createTopic("off"))
			f.run("POST /subjects/on-value/versions {$bytes} => 200")
			builder := kafkaproto.NewBuilder()
			for builder.Len() < 16_000 {
				builder.Append(kafkaproto.Record{Timestamp: kafkaproto.Timestamp(time.Now().UnixMilli()), Value: withID(1, size-5)})
			}
			batch, err := builder.Batch()
			check(b, err)
			topics, err := f.admin.ListTopics(b.Context(), "on", "off")
			check(b, err)
			used := map[string]time.Duration{}
			for b.Loop() {
				for name, topic := range topics {
					used[name] += cpuTime(b, func() {
						req := kmsg.NewPtrProduceRequest()
						req.Topics = []kmsg.ProduceRequestTopic{{Topic: name, TopicID: topic.ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}
						resp, err := req.RequestWith(b.Context(), f.kafka.Broker(1))
						check(b, err)
						check(b, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
					})
				}
			}
			b.ReportMetric(float64(used["off"].Microseconds())/float64(b.N), "cpu-µs/batch")
			b.ReportMetric(float64(used["on"])/float64(used["off"]), "on/off")
		})
	}
}
