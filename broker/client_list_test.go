package broker

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/internal/testing/bubble"
)

func (b *testBroker) listClients(r clientlist.Request) (resp clientlist.Response) {
	b.t.Helper()
	req, err := extension.Clients.Encode(r)
	must(b.t, err)
	must(b.t, extension.Clients.Decode(roundTrip[*kmsg.DescribeClusterResponse](b.dialAs("operator"), req), &resp))
	return resp
}

func (b *testBroker) listedClient(id string) clientlist.Client {
	b.t.Helper()
	list := b.listClients(clientlist.Request{ID: &id}).Clients
	if len(list) != 1 {
		b.t.Fatalf("clients with the id %q: %+v", id, list)
	}
	return list[0]
}

func (b *testBroker) linesWith(text string) []string {
	return slices.DeleteFunc(b.logged.lines(), func(line string) bool { return !strings.Contains(line, text) })
}

func TestClientListHasWritersAndReaders(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		orders := b.createTopic("orders", 1, "retention.ms=-1")
		b.createTopic("quiet", 1)
		batch := batchOf("a", "b")
		writer := b.dialAs("writer")
		roundTrip[*kmsg.ApiVersionsResponse](writer, &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "library", ClientSoftwareVersion: "1.2"})
		unacknowledged := produceRequest("orders", 0, batch)
		unacknowledged.Acks = 0
		writer.send(unacknowledged)
		byID := produceRequest("", 0, batch)
		byID.Version, byID.Topics[0].TopicID = 13, orders.ID
		writer.produce(byID)
		got := b.listedClient("writer")
		if w := got.Writes; len(w) != 1 || w[0].Topic != "orders" || w[0].Records != 4 || w[0].BatchBytes != int64(len(batch)) || fmt.Sprint(w[0].Acks, w[0].Codecs) != "[0 all] [none]" {
			t.Errorf("writes: %+v", w)
		}
		if fmt.Sprint(got.Software, got.Listeners, got.Connections, got.RequestRate, got.Errors) != "[library 1.2] [PLAINTEXT] 1 3 []" || got.Principal != "User:ANONYMOUS" {
			t.Errorf("writer: %+v", got)
		}

		// A session that never gets records, and names its partition only in its first request.
		reader := b.dialAs("reader")
		open := fetchRequest("quiet", 0, 0)
		open.SessionEpoch = 0
		session := roundTrip[*kmsg.FetchResponse](reader, open).SessionID
		for epoch := range int32(12) {
			advance(time.Minute)
			next := fetchRequest("quiet", 0, 0)
			next.SessionID, next.SessionEpoch, next.Topics = session, epoch+1, nil
			if code := roundTrip[*kmsg.FetchResponse](reader, next).ErrorCode; code != 0 {
				t.Fatalf("error %d", code)
			}
		}
		roundTrip[*kmsg.FetchResponse](reader, fetchRequest("orders", 0, 0))
		if r := b.listedClient("reader").Reads; len(r) != 2 || r[0].Topic != "orders" || r[0].Bytes != 2*int64(len(batch)) || r[1].Topic != "quiet" {
			t.Errorf("reads: %+v", r)
		}
		if list := b.listClients(clientlist.Request{Topic: "quiet"}).Clients; len(list) != 1 || list[0].ReadByteRate != 0 {
			t.Errorf("clients of one topic: %+v", list)
		}
	})
}

func TestRejectedRecordsLeaveATrace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t, withConfig("socket.request.max.bytes=100000"))
		b.createTopic("profiles", 1, "cleanup.policy=compact")
		b.createTopic("small", 1, "max.message.bytes=100")
		const id = "app\n\x1b[31m"
		c := b.dialAs(id)
		for range 3 {
			c.produce(produceRequest("profiles", 0, batchOf("no key")))
		}
		c.produce(produceRequest("small", 7, batchOf("an unknown partition is routine")))
		lines := b.linesWith("records rejected")
		if len(lines) != 1 || !strings.Contains(lines[0], `client="app\n\x1b[31m"`) || !strings.Contains(lines[0], "topic=profiles") || !strings.Contains(lines[0], "needs a key") {
			t.Errorf("logged %q", lines)
		}
		got := b.listedClient(id)
		if e := got.Errors; len(e) != 1 || e[0].Code != "INVALID_RECORD" || e[0].Count != 3 || e[0].Resource != "profiles" || len(got.Writes) != 0 {
			t.Errorf("got %+v", got)
		}

		for i := range 8 { // each rejection closes the connection
			req := produceRequest("small", 0, batchOf(strings.Repeat("x", 200)))
			req.Acks = 0
			c := b.dialAs(fmt.Sprint("unacknowledged-", i))
			c.send(req)
			c.mustBeClosed()
		}
		if e := b.listedClient("unacknowledged-2").Errors; len(e) != 1 || !strings.Contains(e[0].Reason, "max.message.bytes") || len(b.linesWith("max.message.bytes")) != maxSimilarLines+1 {
			t.Errorf("acks=0: %+v, logged %q", e, b.logged.lines())
		}

		c.sendRaw(binary.BigEndian.AppendUint32(nil, 200_000))
		c.mustBeClosed()
		if e := b.listedClient(id).Errors[0]; e.Code != clientlist.ConnectionClosed || !strings.Contains(e.Reason, "socket.request.max.bytes") {
			t.Errorf("an oversized request: %+v", e)
		}
	})
}

func TestNewClientIDInEveryRequestIsBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.createTopic("orders", 1)
		c := b.dial()
		for i := range 300 {
			c.id = fmt.Sprint(i, "\xff", strings.Repeat("é", 1000))
			c.mustProduce("orders", 0, "x")
		}
		list := b.listClients(clientlist.Request{Topic: "orders"}).Clients
		var records, connections int64
		for _, c := range list {
			records += c.Writes[0].Records
			connections += int64(c.Connections)
			if len(c.ID) > clientlist.MaxNameBytes {
				t.Errorf("an id of %d bytes", len(c.ID))
			}
		}
		if len(list) > 60 || !list[0].OtherIDs || records != 300 || connections != 1 {
			t.Errorf("%d clients with %d records and %d connections", len(list), records, connections)
		}
		b.listedClient(c.id)
	})
}

func TestHiddenTopicsAffectNeitherRatesNorOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		rec := &recorder{checked: map[permission]bool{}, denies: func(permission) bool { return false }}
		b := startBroker(t, func(s *brokerSetup) { s.authorizer = rec })
		b.createTopic("classified", 1)
		busy := b.dialAs("z-busy")
		busy.mustProduce("classified", 0, "x")
		roundTrip[*kmsg.FetchResponse](busy, fetchRequest("classified", 0, 0))
		chatty := b.dialAs("chatty")
		for range 10 {
			roundTrip[*kmsg.MetadataResponse](chatty, metadataRequest())
		}
		if first := b.listClients(clientlist.Request{}).Clients[0]; first.ID != "z-busy" || first.WriteByteRate == 0 || first.ReadByteRate == 0 {
			t.Errorf("with all permissions: %+v", first)
		}
		rec.during(func(need permission) bool { return need == describeTopic }, func() {
			for _, byHost := range []bool{false, true} {
				for i, c := range b.listClients(clientlist.Request{ByHost: byHost}).Clients {
					if c.WriteByteRate != 0 || c.ReadByteRate != 0 || (i == 0 && c.ID == "z-busy") {
						t.Errorf("client %d: %+v", i, c)
					}
				}
			}
		})
	})
}
