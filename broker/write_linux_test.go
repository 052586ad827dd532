package broker

import (
	"encoding/binary"
	"net"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
)

// The few bytes before and after a piece that is sent with sendfile go into the same packets, and are sent without a delay.
func TestWhatIsAroundAPieceOfAFileTravelsWithIt(t *testing.T) {
	fs := env.System().FS
	name := t.TempDir() + "/file"
	const piece, answers = 2 * sendfileBytes, 20
	must(t, fs.WriteFileAtomic(name, make([]byte, piece)))
	file, err := fs.Open(name)
	must(t, err)
	defer file.Close()
	head, tail := make([]byte, 100), make([]byte, 40)
	binary.BigEndian.PutUint32(head, uint32(len(head)+piece+len(tail)-4))
	var served atomic.Pointer[conn]
	row := api{key: 3, name: "file", maxVersion: 13, handle: func(_ *Server, r *request) {
		served.Store(r.conn)
		r.replyChunks([]kafkaproto.Chunk{{Bytes: head}, {Span: env.Span{File: file, Len: piece}}, {Bytes: tail}}, len(head)+piece+len(tail), nil)
	}}
	c := startServer(t, []api{row}).dial()
	fewest := uint32(1000)
	for range answers {
		before := packetsIn(t, c.nc)
		c.send(metadataRequest())
		c.frame()
		fewest = min(fewest, packetsIn(t, c.nc)-before)
	}
	// A packet has up to 64 KiB here, headers and all: two and a bit for the piece, none for what is around it.
	if fewest > 3 {
		t.Errorf("an answer took %d packets at best", fewest)
	}
	eventually(t, "the socket is uncorked, so the end of a response does not wait in it", func() bool {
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
	raw, err := nc.(*net.TCPConn).SyscallConn()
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
