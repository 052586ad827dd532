package broker

import (
	"encoding/binary"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// The few bytes before and after a sendfile span share packets with it, and are sent without delay.
func TestHeadersSharePacketsWithSendfileSpan(t *testing.T) {
	fs := env.System().FS
	name := t.TempDir() + "/file"
	const chunk, results = 2 * sendfileBytes, 20
	must(t, fs.WriteFileAtomic(name, make([]byte, chunk)))
	file, err := fs.Open(name)
	must(t, err)
	defer file.Close()
	head, tail := make([]byte, 100), make([]byte, 40)
	binary.BigEndian.PutUint32(head, uint32(len(head)+chunk+len(tail)-4))
	var served atomic.Pointer[conn]
	row := api{key: 3, name: "file", maxVersion: 13, handle: func(_ *Server, r *request) {
		served.Store(r.conn)
		r.replyChunks([]kafkaproto.Chunk{{Bytes: head}, {Span: env.Span{File: file, Len: chunk}}, {Bytes: tail}}, len(head)+chunk+len(tail), nil)
	}}
	c := startServer(t, []api{row}).dial()
	fewest := uint32(1000)
	for range results {
		before := packetsIn(t, c.nc)
		c.send(metadataRequest())
		c.frame()
		fewest = min(fewest, packetsIn(t, c.nc)-before)
	}
	// A loopback packet holds up to 64 KiB including headers. The span needs just over two, and the bytes around it
	// none.
	if fewest > 3 {
		t.Errorf("an answer took %d packets at best", fewest)
	}
	testwait.Until(t, "the socket is uncorked, so the end of a response does not wait in it", func() bool {
		var corked int
		must(t, served.Load().raw.Control(func(socket uintptr) {
			corked, err = unix.GetsockoptInt(int(socket), unix.IPPROTO_TCP, unix.TCP_CORK)
		}))
		must(t, err)
		return corked == 0
	})
}

// packetsIn returns how many packets with data have arrived on a connection.
func packetsIn(t *testing.T, nc net.Conn) (packets uint32) {
	t.Helper()
	raw, err := nc.(syscall.Conn).SyscallConn()
	must(t, err)
	must(t, raw.Control(func(socket uintptr) {
		var info *unix.TCPInfo
		if info, err = unix.GetsockoptTCPInfo(int(socket), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			packets = info.Data_segs_in
		}
	}))
	must(t, err)
	return packets
}

// A socket may read the pages that sendfile gave it at any later time, so their file must not be recycled until then.
func TestBulkResponseLendsFilesOfSmallSpans(t *testing.T) {
	const maxBytes = 2 * bulkBytes
	b := startBroker(t, onDisk(), withConfig("log.flush.policy=never"))
	b.createTopic("t", 1, "packing.enable=false")
	c := b.dial()
	for range 2 * bulkBytes / bulkSendfileBytes {
		c.mustProduce("t", 0, strings.Repeat("x", bulkSendfileBytes))
	}
	req := waitingFetch("t", 0)
	req.MaxBytes, req.Topics[0].Partitions[0].PartitionMaxBytes = maxBytes, maxBytes
	for rest := fetched(t, roundTrip[*kmsg.FetchResponse](c, req)).RecordBatches; len(rest) > 0; {
		batch, tail, err := kafkaproto.NextBatch(rest)
		must(t, err)
		must(t, batch.CheckCRC())
		rest = tail
	}
	c.send(req) // the end of this response stays in the socket
	var size int32
	must(t, binary.Read(c.nc, binary.BigEndian, &size))
	_, err := io.CopyN(io.Discard, c.nc, int64(size)-bulkSendfileBytes)
	must(t, err)
	c = b.dial()
	for range 5 { // more than one WAL file holds
		c.mustProduce("t", 0, strings.Repeat("x", 900<<10))
	}
	b.deleteTopic("t")
	testwait.Until(t, "the removal of the first file", func() bool {
		must(t, b.engine.Retain())
		return b.engine.Stats().Unlinks > 0
	})
	if got := b.engine.Stats(); int64(got.Spares) >= got.Unlinks {
		t.Errorf("all %d removed files are kept for recycling", got.Unlinks)
	}
}
