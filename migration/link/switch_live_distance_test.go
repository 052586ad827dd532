package link_test

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// proxyWithLatency passes a connection on to a server, and delays each response without limiting the throughput.
func proxyWithLatency(client net.Conn, address string, latency time.Duration) {
	defer client.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	go func() {
		defer server.Close()
		_, _ = io.Copy(server, client)
	}()
	type chunk struct {
		data []byte
		due  <-chan time.Time
	}
	chunks := make(chan chunk, 1024)
	go func() {
		defer close(chunks)
		buffer := make([]byte, 64<<10)
		for n, err := server.Read(buffer); err == nil; n, err = server.Read(buffer) {
			chunks <- chunk{bytes.Clone(buffer[:n]), time.After(latency)}
		}
	}()
	for c := range chunks {
		<-c.due
		_, _ = client.Write(c.data)
	}
}

// One round trip for each partition would take 50 s, which exceeds the longest hold and the time limit of `link delete`.
func TestLiveSwitchFromDistantSourceWithManyPartitions(t *testing.T) {
	if testing.Short() {
		t.Skip("starts two clusters with 1,000 partitions")
	}
	const topics, partitions = 500, 2
	sizes := map[string]int{}
	for i := range topics {
		sizes[fmt.Sprint("topic-", i)] = partitions
	}
	proxy, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer proxy.Close()
	source, address := startWithListener(t, embedded.Options{Topics: sizes}, proxy.Addr().String())
	go func() {
		for nc, err := proxy.Accept(); err == nil; nc, err = proxy.Accept() {
			go proxyWithLatency(nc, address, 50*time.Millisecond)
		}
	}()
	standby := startCluster(t, 1)
	timed := func(what string, do func() error) {
		began := time.Now()
		must(t, do())
		t.Logf("%s took %v", what, time.Since(began).Round(time.Millisecond))
	}
	command := func(r operations.LinkRequest) error {
		resp, err := standby.commandWhenReady(r)
		t.Logf("%s: %+v %v", r.Op, resp, err)
		return err
	}
	timed("create", func() error {
		return command(operations.LinkRequest{Op: "create", Mode: "forwarding", Source: &operations.LinkAccess{Bootstrap: []string{proxy.Addr().String()}}})
	})
	writer := standby.client(kgo.TransactionalID("writer"), kgo.TransactionTimeout(10*time.Minute), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	writeEverywhere := func() error {
		var records []*kgo.Record
		for name := range sizes {
			for p := range int32(partitions) {
				records = append(records, &kgo.Record{Topic: name, Partition: p})
			}
		}
		return writer.ProduceSync(standby.context(), records...).FirstErr()
	}
	testwait.NoError(t, writer.BeginTransaction)
	timed("forwarded write", writeEverywhere)
	testwait.NoError(t, func() error { return command(operations.LinkRequest{Op: "switch", DryRun: true}) })
	timed("switch", func() error { return command(operations.LinkRequest{Op: "switch"}) })
	timed("local write", writeEverywhere)
	must(t, writer.EndTransaction(standby.context(), kgo.TryCommit))
	consumer := standby.client(kgo.ConsumeRegex(), kgo.ConsumeTopics("^topic-"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	read := 0
	for ctx := standby.context(); read < 2*topics*partitions && ctx.Err() == nil; {
		read += consumer.PollFetches(ctx).NumRecords()
	}
	must(t, equal(read, 2*topics*partitions))

	source.beginTransaction("") // adds an abort marker to every partition, which the link must read
	timed("delete", func() error { return command(operations.LinkRequest{Op: "delete"}) })
}
