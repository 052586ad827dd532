package clustertest

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

// allDiskless returns the settings that make every new topic diskless, with a store in dir.
func allDiskless(dir string, more ...string) []string {
	return append(more, "remote.log.storage.system.enable=true", "remote.log.storage.url=file://"+dir, "log.diskless.enable=true")
}

// disklessAPI is the admin API of a node whose topics are diskless.
type disklessAPI struct {
	apiUser
	node  *Node
	disk  env.FS
	store string
}

func startDisklessAPI(t *testing.T, settings ...string) *disklessAPI {
	u := &disklessAPI{apiUser: apiUser{t: t}, disk: env.NewMem(), store: t.TempDir()}
	u.start(settings...)
	return u
}

func (u *disklessAPI) start(settings ...string) {
	u.node = startNode(u.t, u.disk, append(settings, allDiskless(u.store, "admin.listener=127.0.0.1:0", "rest.listener=127.0.0.1:0",
		"offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1")...)...)
	u.address = u.node.AdminAddr()
}

// restart empties the cache of WAL objects.
func (u *disklessAPI) restart() {
	stopNode(u.t, u.node)
	u.start()
}

func (u *disklessAPI) proxy() apiUser {
	return apiUser{t: u.t, address: u.node.RESTProxy.Addr().String(), header: map[string][]string{"Content-Type": {jsonRecords}, "Accept": {jsonRecords}}}
}

func (u *disklessAPI) expectUploads(limit int) {
	u.t.Helper()
	if objects, err := filepath.Glob(u.store + "/*/wal/*"); len(objects) == 0 || len(objects) > limit {
		u.t.Errorf("there are %d WAL objects (%v), want 1 to %d", len(objects), err, limit)
	}
}

func TestDisklessHTTPAPIsAndConsole(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		u := startDisklessAPI(t)
		u.must("POST /v1/topics", `{"topic":"orders"}`)
		u.must("POST /v1/records?topic=orders", strings.Repeat(`{"value":"1"}`+"\n", 200))
		u.proxy().must("POST /topics/orders", `{"records":[`+strings.Repeat(`{"value":2},`, 200)+`{"value":"needle"}]}`)
		u.expectUploads(6)
		for path, want := range map[string]string{
			"/v1/topics/orders/records?from=-10": "needle",
			"/topics/orders":                     "needle",
			"/topics/orders/records/0/400":       "needle",
			"/v1/topics?details=true":            `"diskless":true`,
			"/v1/topics/orders":                  "diskless.enable",
			"/topics":                            ">diskless<",
			"/tiered-storage":                    ">diskless<",
		} {
			u.restart()
			u.expect("GET "+path, "", 200, want)
		}
		u.restart()
		proxy := u.proxy()
		const instance = "/consumers/readers/instances/one"
		proxy.must("POST /consumers/readers", `{"name":"one","format":"json","auto.offset.reset":"earliest"}`)
		proxy.expect("POST "+instance+"/subscription", `{"topics":["orders"]}`, 204, "")
		for received := 0; received != 401; {
			received += strings.Count(proxy.receive(instance), `"offset"`)
		}
	})
}

func TestDisklessDeliveryDelay(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		u := startDisklessAPI(t)
		u.must("POST /v1/topics", `{"topic":"later","configs":{"delivery.delay.ms":"30000"}}`)
		sent := time.Now()
		u.must("POST /v1/records?topic=later", `{"value":"job"}`)
		u.expectUploads(1)
		u.restart()
		if got := u.waitingRecords("/v1/topics/later/waiting", time.Second, 31*time.Second); got != "0:0=job/0" {
			t.Errorf("the waiting records are %q", got)
		}
		records := client(t, u.node, kgo.ConsumeTopics("later")).PollFetches(t.Context()).Records()
		if len(records) != 1 || time.Since(sent) < 30*time.Second || records[0].Attrs.TimestampType() != 1 {
			t.Errorf("received %+v after %v", records, time.Since(sent))
		}
	})
}

func TestDisklessBackoffAndDeadLetters(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		u := startDisklessAPI(t)
		u.must("POST /v1/topics", `{"topic":"dlq.jobs","configs":{"errors.deadletterqueue.group.enable":"true"}}`)
		u.must("PATCH /v1/configs/group/workers", `{"set":{"share.auto.offset.reset":"earliest","share.redelivery.backoff.ms":"20000",
			"errors.deadletterqueue.topic.name":"dlq.jobs","errors.deadletterqueue.copy.record.enable":"true"}}`)
		u.must("POST /v1/records?topic=jobs", `{"value":"poison"}`)
		u.expectUploads(1)
		deliver := func(ack kgo.AckStatus) time.Time {
			u.restart()
			member := client(t, u.node, kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"))
			defer member.Close()
			fetches := member.PollFetches(t.Context())
			received := time.Now()
			if fetches.NumRecords() != 1 {
				t.Fatalf("received %d records: %v", fetches.NumRecords(), fetches.Err())
			}
			fetches.Records()[0].Ack(ack)
			if err := member.FlushAcks(t.Context()); err != nil {
				t.Fatal(err)
			}
			return received
		}
		first := deliver(kgo.AckRelease)
		u.awaitPage("/v1/groups/workers/waiting", 200, "poison")
		if waited := deliver(kgo.AckReject).Sub(first); waited < 15*time.Second {
			t.Errorf("redelivered after %v", waited)
		}
		u.awaitPage("/topics/dlq.jobs", 200, "poison")
	})
}

func TestDisklessSchemaValidation(t *testing.T) {
	t.Parallel()
	u := startDisklessAPI(t, "schema.registry.listener=127.0.0.1:0")
	registry := apiUser{t: t, address: u.node.SchemaRegistry.Addr().String(), header: map[string][]string{"Content-Type": {"application/json"}}}
	registry.expect("POST /subjects/orders-value/versions", `{"schema":"\"string\""}`, 200, `"id":1`)
	u.must("POST /v1/topics", `{"topic":"orders","configs":{"confluent.value.schema.validation":"true"}}`)
	c := client(t, u.node)
	produce(t, c, "orders", "\x00\x00\x00\x00\x01\x02a")
	err := c.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("\x00\x00\x00\x00\x09\x02a")}).FirstErr()
	if !strings.Contains(fmt.Sprint(err), "INVALID_RECORD") {
		t.Errorf("a record with an unknown schema id returns %v", err)
	}
	u.expectUploads(1)
}

func TestDisklessIcebergTable(t *testing.T) {
	w := newIcebergTest(t)
	disk := env.NewMem()
	w.startOn(disk, allDiskless(w.dir)...)
	w.create(1, 1, "iceberg.mode=disabled")
	w.send("a", "b")
	stopNode(t, w.node)
	w.startOn(disk, allDiskless(w.dir)...)
	w.alter("iceberg.mode", "key_value")
	w.expect("ab")
	w.send("c")
	w.expect("abc")
	if len(w.initialWAL()) == 0 {
		t.Error("the topic is not diskless")
	}
}

func TestVerifyRepairsDisklessReplica(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f := startReplicaFixture(t, allDiskless(t.TempDir())...)
		f.create("missing", "delete", "abcd")
		f.create("changed", "delete", "abcd")
		f.expect(operations.VerifyReplicasOptions{}, true, "2 consistent")
		var previous kafkaproto.Batch
		f.tamper(3, map[string]batchEdit{"missing": dropAt(2), "changed": func(b kafkaproto.Batch) kafkaproto.Batch {
			if !b.IsReference() {
				t.Error("the follower has records")
			}
			if b.BaseOffset() == 2 {
				b = previous
				b.SetBaseOffset(2)
			}
			previous = b
			return b
		}})
		f.expect(operations.VerifyReplicasOptions{}, false, "2 different",
			"offset 2: present on brokers 1 and 2, missing on broker 3", "offset 2: present on brokers 1 and 2, different on broker 3")
		f.expect(operations.VerifyReplicasOptions{Repair: true}, true, "2 repaired")
		f.expect(operations.VerifyReplicasOptions{}, true, "2 consistent")
	})
}

// Links dial real sockets, so this test cannot run in a bubble.
func TestDisklessMirrorsShareUploads(t *testing.T) {
	t.Parallel()
	const partitions = 400
	source := startDisklessAPI(t)
	source.must("POST /v1/topics", fmt.Sprintf(`{"topic":"orders","partitions":%d}`, partitions))
	source.must("POST /v1/topics", `{"topic":"plain","configs":{"diskless.enable":"false"}}`)
	var records strings.Builder
	for p := range partitions {
		fmt.Fprintf(&records, `{"partition":%d,"value":"x"}`+"\n", p)
	}
	source.must("POST /v1/records?topic=orders", records.String())
	mirror := startDisklessAPI(t, "diskless.upload.interval.ms=1000")
	_, err := operations.AskLink(t.Context(), target(t, mirror.node), operations.LinkRequest{
		Op: "create", Name: "link", Source: &operations.LinkAccess{Bootstrap: []string{source.node.Addr()}}, Settings: operations.LinkSettings{Readable: true}, Force: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	admin := adminOf(t, mirror.node)
	testwait.Until(t, "all partitions are copied", func() bool {
		var copied int64
		ends, _ := admin.ListEndOffsets(t.Context(), "orders")
		ends.Each(func(o kadm.ListedOffset) { copied += o.Offset })
		return copied == partitions
	})
	mirror.expectUploads(6) // appending 64 partitions at a time would need 7

	reference := storedBatches(t, leader(t, source.node, "orders", 0))
	plain := partition.Mirror{P: leader(t, mirror.node, "plain", 0), Epoch: partitionOf(mirror.node.Quorum().Image(), "plain").LeaderEpoch}
	if plain.P.Diskless() {
		t.Error("the mirror ignores diskless.enable=false")
	}
	if _, err := plain.Append(reference, 0); !strings.Contains(fmt.Sprint(err), "invalid compression type") {
		t.Errorf("appending a source's reference returns %v", err)
	}
}

// storedBatches returns the start of a log, without resolving references.
func storedBatches(t *testing.T, p *partition.Partition) []byte {
	l, _ := p.Dir().Engine.Log(p.ID())
	read, err := l.Read(log.ReadRequest{UpTo: l.Ends().Written, MaxBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer read.Release()
	batches, err := read.Append(nil)
	if err != nil {
		t.Fatal(err)
	}
	return batches
}

func TestDisklessTopicPreventsImportRollback(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		var nodes [5]*Node
		store := t.TempDir()
		for id := int32(1); id <= 4; id++ {
			disk, settings := importedDisk(t, id)
			if id > 1 {
				settings = append(settings, "controller.quorum.bootstrap.servers="+clusterAddr(t, nodes[1]))
			}
			nodes[id] = startNode(t, disk, allDiskless(store, settings...)...)
		}
		produce(t, client(t, nodes[2]), "clicks", "a")
		_, err := operations.ImportBack(t.Context(), target(t, nodes[2]), operations.ImportBackOptions{Confirm: func() error { return nil }})
		if !strings.Contains(fmt.Sprint(err), "topic clicks is diskless") {
			t.Errorf("import back returns %v", err)
		}
	})
}
