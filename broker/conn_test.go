package broker

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// startServer is startBroker without partitions, for connection tests. rows replace entries of the API table.
func startServer(t testing.TB, rows []api, options ...brokerOption) *testBroker {
	t.Helper()
	set := brokerSetup{clock: env.System().Clock}
	for _, o := range options {
		o(&set)
	}
	cfg, _, err := config.Load(config.Sources{Set: append([]string{"node.id=1"}, set.settings...)})
	must(t, err)
	b := &testBroker{t: t, env: bubble.Env(t), prompt: set.prompt, logged: &logBuffer{}}
	b.env.Clock = set.clock
	l := bubble.Listen(t)
	b.addr = l.Addr().String()
	b.quorum = newTestQuorum(t, b.env.Clock, [16]byte{7}, l.Addr().(*net.TCPAddr).Port)
	b.server = NewServer(Options{
		Env: b.env, Config: cfg, NodeID: 1, ClusterID: func() string { return "" }, Quorum: b.quorum, Events: set.events, Listeners: b.listeners(cfg, &set), NodeLogin: set.nodeLogin, Audit: set.audit,
		Logger: slog.New(slog.NewTextHandler(b.logged, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	for i := range rows {
		b.server.table[rows[i].key] = &rows[i]
	}
	go b.server.Serve(l, "PLAINTEXT")
	t.Cleanup(b.server.Close)
	return b
}

// heldRow returns a table entry for key 3 (Metadata) whose requests wait until the test completes them.
func heldRow(pipelined bool) (api, chan *request) {
	held := make(chan *request, 1000)
	return api{key: 3, name: "held", maxVersion: 13, pipelined: pipelined, handle: func(_ *Server, r *request) { held <- r }}, held
}

func metadataRequest() *kmsg.MetadataRequest {
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 1
	return req
}

func apiVersionsRequest(version int16) *kmsg.ApiVersionsRequest {
	req := kmsg.NewPtrApiVersionsRequest()
	req.Version, req.ClientSoftwareName, req.ClientSoftwareVersion = version, "test", "1.0"
	return req
}

func completeHeld(r *request) { r.reply(kmsg.NewPtrMetadataResponse()) }

func TestResponsesFollowRequestOrder(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, options ...brokerOption) {
		row, held := heldRow(true)
		b := startServer(t, []api{row}, options...)
		c := b.dial()
		const n = 100
		var frames []byte
		for i := range n {
			frames = append(frames, frameOf(metadataRequest(), int32(i))...)
		}
		c.sendRaw(frames)
		requests := make([]*request, n)
		for i := range requests {
			requests[i] = <-held
		}
		var wg sync.WaitGroup
		for _, i := range []int{99, 50, 1, 0} {
			completeHeld(requests[i])
			requests[i] = nil
		}
		for _, r := range slices.Backward(requests) {
			if r != nil {
				wg.Go(func() { completeHeld(r) })
			}
		}
		for i := range n {
			if got, _ := c.frame(); got != int32(i) {
				t.Fatalf("answer %d came at the place of %d", got, i)
			}
		}
		wg.Wait()
	})
}

func TestNonPipelinedRequestBlocksTheNext(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		row, held := heldRow(false)
		b := startServer(t, []api{row})
		c := b.dial()
		first, second := c.send(metadataRequest()), c.send(metadataRequest())
		r := <-held
		synctest.Wait()
		if len(held) > 0 {
			t.Fatal("the second request started before the first was answered")
		}
		completeHeld(r)
		c.receive(first, metadataRequest())
		completeHeld(<-held)
		c.receive(second, metadataRequest())
	})
}

func TestARequestSeesWhatTheOnesBeforeItDid(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		row, held := heldRow(true)
		started := make(chan *request, 1)
		serial := api{key: 60, name: "serial", maxVersion: 2, handle: func(_ *Server, r *request) { started <- r }}
		b := startServer(t, []api{row, serial})
		c := b.dial()
		c.send(metadataRequest())
		c.send(kmsg.NewPtrDescribeClusterRequest())
		r := <-held
		synctest.Wait()
		if len(started) > 0 {
			t.Fatal("ListOffsets, say, started while the Produce before it was not answered")
		}
		completeHeld(r)
		(<-started).reply(kmsg.NewPtrDescribeClusterResponse())
		c.frame()
		c.frame()
	})
}

func TestBlockingHandlerDoesNotDelayEarlierResponse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		row, held := heldRow(false)
		b := startServer(t, []api{row})
		c := b.dial()
		c.sendRaw(append(frameOf(apiVersionsRequest(0), 1), frameOf(metadataRequest(), 2)...))
		if got, _ := c.frame(); got != 1 {
			t.Fatalf("got the answer to %d first", got)
		}
		completeHeld(<-held)
		c.frame()
	})
}

func TestSlowReaderDoesNotBlockOtherClients(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		topic := kmsg.MetadataResponseTopic{Topic: new(strings.Repeat("x", 30000))}
		row := api{key: 3, name: "big", maxVersion: 13, pipelined: true, handle: func(_ *Server, r *request) {
			resp := kmsg.NewPtrMetadataResponse()
			resp.Topics = slices.Repeat([]kmsg.MetadataResponseTopic{topic}, 35)
			if testing.Short() && r.header.CorrelationID >= 20 { // the earlier responses exceed maxPendingBytes
				resp.Topics = resp.Topics[:1]
			}
			go r.reply(resp)
		}}
		b := startServer(t, []api{row})
		slow := b.dial()
		var frames []byte
		for i := range 2 * maxQueuedRequests {
			frames = append(frames, frameOf(metadataRequest(), int32(i))...)
		}
		slow.sendRaw(frames)
		synctest.Wait()
		other := b.dial()
		for range 10 {
			roundTrip[*kmsg.ApiVersionsResponse](other, apiVersionsRequest(3))
		}
		for i := range 2 * maxQueuedRequests { // the slow client still gets all responses
			if got, _ := slow.frame(); got != int32(i) {
				t.Fatalf("answer %d came at the place of %d", got, i)
			}
		}
	})
}

func TestRequestsInFlightOfAConnectionAreBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		row, held := heldRow(true)
		b := startServer(t, []api{row})
		c := b.dial()
		var frames []byte
		for i := range 3 * maxQueuedRequests {
			frames = append(frames, frameOf(metadataRequest(), int32(i))...)
		}
		c.sendRaw(frames)
		synctest.Wait()
		if n := len(held); n != maxQueuedRequests {
			t.Fatalf("%d requests are in flight, want %d", n, maxQueuedRequests)
		}
		for i := range 3 * maxQueuedRequests {
			completeHeld(<-held)
			if got, _ := c.frame(); got != int32(i) {
				t.Fatalf("answer %d came at the place of %d", got, i)
			}
		}
	})
}

func TestAPanicInAHandlerCostsItsConnectionOnly(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		row := api{key: 3, name: "broken", maxVersion: 13, handle: func(*Server, *request) { panic("broken on purpose") }}
		b := startServer(t, []api{row})
		c, other := b.dial(), b.dial()
		c.send(metadataRequest())
		c.mustBeClosed()
		roundTrip[*kmsg.ApiVersionsResponse](other, apiVersionsRequest(3))
		testwait.Idle(t, "its frame is free", func() bool { return b.server.Stats().HeldBytes == 0 })
		if lines := strings.Join(b.logged.lines(), "\n"); !strings.Contains(lines, "broken on purpose") || !strings.Contains(lines, "conn_test.go") {
			t.Errorf("the log has no stack: %s", lines)
		}
	})
}

func TestBadFramesCloseTheConnectionWithOneLogLine(t *testing.T) {
	tests := []struct {
		name string
		send []byte
		log  string
	}{
		{"two gigabytes claimed", []byte{0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0}, "larger than the limit"},
		{"negative length", []byte{0xff, 0xff, 0xff, 0xff}, "negative length"},
		{"no header", []byte{0, 0, 0, 2, 0, 18}, "header"},
		{"empty frame", []byte{0, 0, 0, 0}, "header"},
		{"negative client id", []byte{0, 0, 0, 10, 0, 3, 0, 1, 0, 0, 0, 1, 0x80, 0}, "client id"},
		{"a million topics", append(frameHeader(3, 1, 14), 0, 15, 0x42, 0x40), "cannot decode"},
		{"two billion topics", append(frameHeader(3, 1, 14), 0x7f, 0xff, 0xff, 0xff), "cannot decode"},
		{"an API nobody knows", frameHeader(5000, 0, 10), "unknown API key"},
		{"an HTTP request", []byte("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"), "HTTP"},
		{"a TLS handshake", []byte{0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00}, "TLS"},
	}
	for _, test := range tests {
		bubble.Run(t, test.name, func(t *testing.T) {
			row, _ := heldRow(true)
			b := startServer(t, []api{row})
			c := b.dial()
			c.sendRaw(test.send)
			c.mustBeClosed()
			if lines := b.logged.lines(); len(lines) != 1 || !strings.Contains(lines[0], test.log) {
				t.Errorf("logged %q, want one line with %q", lines, test.log)
			}
			roundTrip[*kmsg.ApiVersionsResponse](b.dial(), apiVersionsRequest(3))
		})
	}
}

// frameHeader is the start of a frame of size bytes with an empty client id.
func frameHeader(key, version int16, size int32) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(size))
	b = binary.BigEndian.AppendUint16(b, uint16(key))
	b = binary.BigEndian.AppendUint16(b, uint16(version))
	return append(b, 0, 0, 0, 1, 0, 0)
}

func TestClientDisconnectIsNotLogged(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil)
		c := b.dial()
		roundTrip[*kmsg.ApiVersionsResponse](c, apiVersionsRequest(3))
		c.nc.Close()
		testwait.Idle(t, "the connection is gone", func() bool { return b.server.Stats().Connections == 0 })
		if lines := b.logged.lines(); len(lines) != 0 {
			t.Errorf("logged %q", lines)
		}
	})
}

func TestALargeFrameArrivesWhole(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var got string
		row := api{key: 3, name: "echo", maxVersion: 13, handle: func(_ *Server, r *request) {
			got = *r.req.(*kmsg.MetadataRequest).Topics[0].Topic + "/" + *r.req.(*kmsg.MetadataRequest).Topics[99].Topic
			completeHeld(r)
		}}
		b := startServer(t, []api{row})
		c := b.dial()
		req := metadataRequest()
		for i := range 100 {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: kmsg.StringPtr(strings.Repeat(fmt.Sprint(i%10), 30000))})
		}
		for range 2 { // the first frame's memory grows, the second gets it at once
			roundTrip[*kmsg.MetadataResponse](c, req)
			if want := strings.Repeat("0", 30000) + "/" + strings.Repeat("9", 30000); got != want {
				t.Fatal("the frame did not arrive as it was sent")
			}
		}
		testwait.Idle(t, "the memory is free again", func() bool { return b.server.Stats().HeldBytes == 0 })
	})
}

func TestMemoryOfRequestsIsBoundedOverAllConnections(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		row, held := heldRow(true)
		b := startServer(t, []api{row}, withConfig("queued.max.request.bytes=100000"))
		req := metadataRequest()
		for range 2 {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: kmsg.StringPtr(strings.Repeat("x", 30000))})
		}
		first, second := b.dial(), b.dial()
		sent := first.send(req)
		r := <-held
		second.send(req)
		synctest.Wait()
		if len(held) > 0 {
			t.Fatal("the second request was read beyond the limit")
		}
		completeHeld(r)
		first.receive(sent, req)
		completeHeld(<-held)
		second.frame()
	})
}

func TestConnectionsAreLimited(t *testing.T) {
	for _, limit := range []string{"max.connections", "max.connections.per.ip"} {
		bubble.Run(t, limit, func(t *testing.T) {
			b := startServer(t, nil, withConfig(limit+"=2"))
			first, second := b.dial(), b.dial()
			roundTrip[*kmsg.ApiVersionsResponse](first, apiVersionsRequest(3))
			roundTrip[*kmsg.ApiVersionsResponse](second, apiVersionsRequest(3))
			b.dial().mustBeClosed()
			if lines := b.logged.lines(); len(lines) != 1 || !strings.Contains(lines[0], limit) {
				t.Errorf("logged %q", lines)
			}
			first.nc.Close()
			testwait.Idle(t, "there is room again", func() bool { return b.server.Stats().Connections == 1 })
			roundTrip[*kmsg.ApiVersionsResponse](b.dial(), apiVersionsRequest(3))
		})
	}
}

func TestConnectionsAboveTheQuotaOfTheirAddressAreClosed(t *testing.T) {
	for entity, limited := range map[string]bool{"ip=127.0.0.1": true, "ip=*": true, "ip=10.9.9.9": false} {
		bubble.Run(t, entity, func(t *testing.T) {
			b := startServer(t, nil)
			works := func(c *client) { roundTrip[*kmsg.ApiVersionsResponse](c, apiVersionsRequest(3)) }
			req := kmsg.NewPtrAlterClientQuotasRequest()
			req.Entries = []kmsg.AlterClientQuotasRequestEntry{alterQuota(entity, "connection_creation_rate", 2, false)}
			roundTrip[*kmsg.AlterClientQuotasResponse](b.dial(), req)
			for range 20 { // the credit of ten seconds
				works(b.dial())
			}
			for range 3 {
				if limited {
					b.dial().mustBeClosed()
				} else {
					works(b.dial())
				}
			}
			advance(time.Second)
			works(b.dial())
		})
	}
}

func TestOverridesReplaceTheLimitOfAnAddress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for overrides, welcome := range map[string]bool{"127.0.0.1:1": true, "127.0.0.1:0": false, "10.9.9.9:5": false} {
			b := startServer(t, nil, withConfig("max.connections.per.ip=0", "max.connections.per.ip.overrides="+overrides))
			first := b.dial()
			if !welcome {
				first.mustBeClosed()
				continue
			}
			roundTrip[*kmsg.ApiVersionsResponse](first, apiVersionsRequest(3))
			b.dial().mustBeClosed()
		}
	})
}

func TestBrokersAreAdmittedAtMaxConnections(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil, withConfig("max.connections=2", "inter.broker.listener.name=PLAINTEXT",
			"listeners=CLIENTS://127.0.0.1:19092,PLAINTEXT://127.0.0.1:19093", "listener.security.protocol.map=CLIENTS:PLAINTEXT,PLAINTEXT:PLAINTEXT"))
		l := bubble.Listen(t)
		go b.server.Serve(l, "CLIENTS")
		clients := &testBroker{t: t, addr: l.Addr().String()}
		works := func(c *client) { roundTrip[*kmsg.ApiVersionsResponse](c, apiVersionsRequest(3)) }

		first, second := clients.dial(), clients.dial()
		works(first)
		works(second)
		advance(time.Second)
		works(first)
		clients.dial().mustBeClosed()

		broker := b.dial()
		works(broker)
		second.mustBeClosed() // it was idle for longer than first
		synctest.Wait()       // the server forgets a connection after closing it
		another := b.dial()
		works(another)
		first.mustBeClosed()
		works(b.dial()) // exceeds the limit, because there is no client's connection left to close
		works(broker)
		clients.dial().mustBeClosed()
	})
}

func TestIdleAndStalledConnectionsAreClosed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		row, held := heldRow(true)
		b := startServer(t, []api{row}, withPromptResponses(), withConfig("connections.max.idle.ms=60000"))
		idle, waiting, stalled := b.dial(), b.dial(), b.dial()
		roundTrip[*kmsg.ApiVersionsResponse](idle, apiVersionsRequest(3))
		sent := waiting.send(metadataRequest())
		r := <-held
		stalled.sendRaw(frameHeader(3, 1, 14))
		advance(frameStall + 2*sweepInterval)
		stalled.mustBeClosed()
		roundTrip[*kmsg.ApiVersionsResponse](idle, apiVersionsRequest(3)) // not idle for long enough
		advance(70 * time.Second)
		idle.mustBeClosed()
		completeHeld(r) // a connection with a request in flight is not idle
		waiting.receive(sent, metadataRequest())
	})
}

func TestSlowButSteadyRequestIsNotClosed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil, withPromptResponses(), withConfig("connections.max.idle.ms=60000"))
		c := b.dial()
		roundTrip[*kmsg.ApiVersionsResponse](c, apiVersionsRequest(3))
		c.sendRaw(append([]byte{0, 1, 0, 0}, make([]byte, 2*readBufferBytes)...))
		for range 6 {
			c.sendRaw(make([]byte, 100))
			testwait.Idle(t, "the progress is noted", func() bool {
				b.server.mu.Lock()
				defer b.server.mu.Unlock()
				for c := range b.server.conns {
					return c.readingSince.Load() == c.instant()
				}
				return false
			})
			advance(frameStall / 2)
		}
		advance(frameStall + 2*sweepInterval)
		c.mustBeClosed()
	})
}

func TestDrainCompletesInFlightRequestsAndCloses(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, options ...brokerOption) {
		row, held := heldRow(true)
		b := startServer(t, []api{row}, options...)
		busy, idle := b.dial(), b.dial()
		roundTrip[*kmsg.ApiVersionsResponse](idle, apiVersionsRequest(3))
		sent := busy.send(metadataRequest())
		r := <-held
		drained := make(chan error, 1)
		go func() { drained <- b.server.Drain(context.Background()) }()
		idle.mustBeClosed()
		if _, err := bubble.Dial(t, b.addr); err == nil {
			t.Error("a draining broker accepts connections")
		}
		synctest.Wait()
		if len(drained) > 0 {
			t.Fatal("drained with a request in flight")
		}
		completeHeld(r)
		busy.receive(sent, metadataRequest())
		busy.mustBeClosed()
		must(t, <-drained)
	})
}

// If a request arrives during a drain, the client gets the responses to earlier requests and then EOF, not a reset.
func TestDrainEndsTheStreamThoughMoreRequestsCome(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, options ...brokerOption) {
		row, held := heldRow(false) // with pipelining, a read that began before the drain could still get the next request
		b := startServer(t, []api{row}, options...)
		c := b.dial()
		sent := c.send(metadataRequest())
		r := <-held
		drained := make(chan error, 1)
		go func() { drained <- b.server.Drain(context.Background()) }()
		testwait.Idle(t, "it drains", func() bool {
			r.conn.mu.Lock()
			defer r.conn.mu.Unlock()
			return r.conn.draining
		})
		c.send(apiVersionsRequest(3))
		completeHeld(r)
		c.receive(sent, metadataRequest())
		c.send(apiVersionsRequest(3))
		if n, err := io.Copy(io.Discard, c.in); n != 0 || err != nil {
			t.Errorf("read %d bytes, %v, want the end of the stream", n, err)
		}
		c.nc.Close()
		must(t, <-drained)
	})
}

func TestDrainTimesOut(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		row, held := heldRow(true)
		b := startServer(t, []api{row})
		c := b.dial()
		c.send(metadataRequest())
		r := <-held
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
		defer cancel()
		if err := b.server.Drain(ctx); err != context.DeadlineExceeded {
			t.Fatalf("got %v", err)
		}
		c.mustBeClosed()
		completeHeld(r) // has no effect after the connection was closed
	})
}

func TestEventsCountRequestsAndBytes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		events := make(chan RequestEvent, 10)
		b := startServer(t, nil, withEvents(Events{Request: func(e RequestEvent) { events <- e }}))
		c := b.dial()
		frame := frameOf(apiVersionsRequest(3), 1)
		c.sendRaw(frame)
		_, body := c.frame()
		e := <-events
		if e.Key != 18 || e.Version != 3 || e.BytesIn != len(frame)-4 || e.BytesOut != len(body)+8 || e.Total < e.Handling {
			t.Errorf("got %+v", e)
		}
	})
}

// Outside a bubble: sendfile needs a real socket.
func TestAFileIsSentAsItIsBySendfileAndByReading(t *testing.T) {
	for _, options := range [][]brokerOption{nil, {withTLS()}} {
		fs := env.System().FS
		name := t.TempDir() + "/file"
		want := make([]byte, 3<<20)
		for i := range want {
			want[i] = byte(i >> 8 * i)
		}
		must(t, fs.WriteFileAtomic(name, want))
		onDisk, err := fs.Open(name)
		must(t, err)
		defer onDisk.Close()
		mem := env.NewMem()
		must(t, mem.WriteFileAtomic("file", want))
		inMemory, err := mem.Open("file")
		must(t, err)
		released := make(chan bool, 10)
		var file env.File
		row := api{key: 3, name: "file", maxVersion: 13, handle: func(_ *Server, r *request) {
			chunks := []kafkaproto.Chunk{{Bytes: binary.BigEndian.AppendUint32(nil, uint32(4+len(want)))}, {Bytes: []byte{0, 0, 0, 1}}}
			for at, n := 0, 100; at < len(want); at, n = at+n, n*3 {
				n = min(n, len(want)-at)
				chunks = append(chunks, kafkaproto.Chunk{Span: env.Span{File: file, Pos: int64(at), Len: n}})
			}
			r.replyChunks(chunks, 8+len(want), func() { released <- true })
		}}
		b := startServer(t, []api{row}, options...)
		for _, file = range []env.File{onDisk, inMemory} {
			c := b.dial()
			c.send(metadataRequest())
			_, body := c.frame()
			if string(body) != string(want) {
				t.Error("other bytes came than the file has")
			}
			<-released
		}
	}
}

func TestDisconnectReleasesResponseResources(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		row, held := heldRow(true)
		b := startServer(t, []api{row})
		c := b.dial()
		c.send(metadataRequest())
		c.send(metadataRequest())
		first, second := <-held, <-held
		released := make(chan int, 2)
		second.replyChunks([]kafkaproto.Chunk{{Bytes: []byte{0, 0, 0, 0}}}, 4, func() { released <- 2 })
		c.nc.Close()
		if n := <-released; n != 2 {
			t.Fatal(n)
		}
		first.replyChunks([]kafkaproto.Chunk{{Bytes: []byte{0, 0, 0, 0}}}, 4, func() { released <- 1 })
		if n := <-released; n != 1 {
			t.Fatal(n)
		}
	})
}

func TestAListenerHasALimitOfItsOwn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil, withConfig("listener.name.plaintext.max.connections=1"))
		l := bubble.Listen(t)
		go b.server.Serve(l, "OTHER")
		other := &testBroker{t: t, addr: l.Addr().String()}
		first := b.dial()
		roundTrip[*kmsg.ApiVersionsResponse](first, apiVersionsRequest(3))
		b.dial().mustBeClosed()
		if lines := b.logged.lines(); len(lines) != 1 || !strings.Contains(lines[0], "listener.name.plaintext.max.connections") {
			t.Errorf("logged %q", lines)
		}
		roundTrip[*kmsg.ApiVersionsResponse](other.dial(), apiVersionsRequest(3))
		roundTrip[*kmsg.ApiVersionsResponse](other.dial(), apiVersionsRequest(3))
		first.nc.Close()
		testwait.Idle(t, "there is room again", func() bool { return b.server.Stats().Connections == 2 })
		roundTrip[*kmsg.ApiVersionsResponse](b.dial(), apiVersionsRequest(3))
	})
}

func TestConnectionsBeyondTheRateWait(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, setting := range []string{"max.connection.creation.rate=1", "listener.name.plaintext.max.connection.creation.rate=1"} {
			b := startServer(t, nil, withPromptResponses(), withConfig(setting))
			for range 10 { // the unused allowance of the last ten seconds
				roundTrip[*kmsg.ApiVersionsResponse](b.dial(), apiVersionsRequest(3))
			}
			late := b.dial()
			sent := late.send(apiVersionsRequest(3))
			late.mustBeWaiting()
			if b.server.Stats().Connections != 10 {
				t.Errorf("%s: %d connections", setting, b.server.Stats().Connections)
			}
			advance(time.Second)
			late.receive(sent, apiVersionsRequest(3))
		}
	})
}
