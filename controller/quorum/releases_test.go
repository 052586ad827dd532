package quorum

import (
	"bytes"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// During a rolling upgrade, the members run two releases, and an upgrade may be rolled back. So the messages between
// members and the directory format may change only on purpose, never because a library was updated.

var rewrite = flag.Bool("rewrite", false, "write testdata anew: what the release before wrote can't be made again")

const (
	messagesFile = "testdata/raft_messages.txt"
	storeDir     = "testdata/store"
)

// wire is one connection of a Raft transport. It records the writes, and serves the reads from given bytes.
type wire struct {
	net.Conn
	written bytes.Buffer
	given   *bytes.Reader
	// accepted makes a transport that has read all input wait for the next request, until idle is closed.
	accepted bool
	idle     chan struct{}
}

func (w *wire) Write(p []byte) (int, error)      { return w.written.Write(p) }
func (w *wire) SetDeadline(time.Time) error      { return nil }
func (w *wire) SetReadDeadline(time.Time) error  { return nil }
func (w *wire) SetWriteDeadline(time.Time) error { return nil }
func (w *wire) RemoteAddr() net.Addr             { return address("b:9093") }
func (w *wire) LocalAddr() net.Addr              { return address("a:9093") }
func (w *wire) Close() error                     { return nil }

func (w *wire) Read(p []byte) (int, error) {
	if w.given.Len() == 0 {
		if w.accepted {
			<-w.idle
		}
		return 0, io.EOF
	}
	return w.given.Read(p)
}

// oneWire is a stream layer with one connection, to dial or to accept.
type oneWire struct {
	*wire
	accept chan net.Conn
}

func (s oneWire) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) { return s.wire, nil }
func (s oneWire) Addr() net.Addr                                           { return address("a:9093") }
func (s oneWire) Accept() (net.Conn, error) {
	select {
	case c := <-s.accept:
		return c, nil
	case <-s.idle:
		return nil, net.ErrClosed
	}
}

func newOneWire(t *testing.T, given []byte) (oneWire, *raft.NetworkTransport) {
	s := oneWire{&wire{given: bytes.NewReader(given), idle: make(chan struct{})}, make(chan net.Conn, 1)}
	tr := networkTransport(s, hclog.NewNullLogger(), defaultRequestTimeout)
	t.Cleanup(func() {
		close(s.idle)
		_ = tr.Close()
	})
	return s, tr
}

// message is a Raft request with its response.
type message struct {
	name string
	resp any
	send func(*raft.NetworkTransport, any) error
}

func messages() []message {
	header := raft.RPCHeader{ProtocolVersion: raftProtocol, ID: []byte("1.AQcAAAAAAAAAAAAAAAAAAA"), Addr: []byte("a:9093")}
	entries := []*raft.Log{{Index: 8, Term: 3, Type: raft.LogCommand, Data: []byte("events"), AppendedAt: time.Unix(1_700_000_000, 5).UTC()}}
	const to, at = "2.AgcAAAAAAAAAAAAAAAAAAA", "b:9093"
	return []message{
		{"AppendEntries", &raft.AppendEntriesResponse{RPCHeader: header, Term: 3, LastLog: 8, Success: true, NoRetryBackoff: true}, func(t *raft.NetworkTransport, a any) error {
			//lint:ignore SA1019 raft still sends the field, and programs of earlier releases read it
			return t.AppendEntries(to, at, &raft.AppendEntriesRequest{RPCHeader: header, Term: 3, Leader: []byte("a:9093"), PrevLogEntry: 7, PrevLogTerm: 2,
				Entries: entries, LeaderCommitIndex: 6}, a.(*raft.AppendEntriesResponse))
		}},
		{"RequestVote", &raft.RequestVoteResponse{RPCHeader: header, Term: 4, Granted: true}, func(t *raft.NetworkTransport, a any) error {
			//lint:ignore SA1019 raft still sends the field, and programs of earlier releases read it
			return t.RequestVote(to, at, &raft.RequestVoteRequest{RPCHeader: header, Term: 4, Candidate: []byte("a:9093"), LastLogIndex: 8, LastLogTerm: 3,
				LeadershipTransfer: true}, a.(*raft.RequestVoteResponse))
		}},
		{"RequestPreVote", &raft.RequestPreVoteResponse{RPCHeader: header, Term: 4, Granted: true}, func(t *raft.NetworkTransport, a any) error {
			return t.RequestPreVote(to, at, &raft.RequestPreVoteRequest{RPCHeader: header, Term: 4, LastLogIndex: 8, LastLogTerm: 3}, a.(*raft.RequestPreVoteResponse))
		}},
		{"TimeoutNow", &raft.TimeoutNowResponse{RPCHeader: header}, func(t *raft.NetworkTransport, a any) error {
			return t.TimeoutNow(to, at, &raft.TimeoutNowRequest{RPCHeader: header}, a.(*raft.TimeoutNowResponse))
		}},
		{"InstallSnapshot", &raft.InstallSnapshotResponse{RPCHeader: header, Term: 3, Success: true}, func(t *raft.NetworkTransport, a any) error {
			return t.InstallSnapshot(to, at, &raft.InstallSnapshotRequest{RPCHeader: header, SnapshotVersion: 1, Term: 3, Leader: []byte("a:9093"), LastLogIndex: 8,
				LastLogTerm: 3, Peers: []byte("p"), Configuration: []byte("c"), ConfigurationIndex: 1, Size: 4}, a.(*raft.InstallSnapshotResponse), strings.NewReader("data"))
		}},
	}
}

func TestRaftMessagesMatchPreviousRelease(t *testing.T) {
	var now strings.Builder
	golden := map[string][2][]byte{}
	data, err := os.ReadFile(messagesFile)
	if err != nil && !*rewrite {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(data)) {
		f := strings.Fields(line)
		request, bad := hex.DecodeString(f[1])
		resp, worse := hex.DecodeString(f[2])
		if err := errors.Join(bad, worse); err != nil {
			t.Fatal(err)
		}
		golden[f[0]] = [2][]byte{request, resp}
	}
	for _, m := range messages() {
		s, caller := newOneWire(t, golden[m.name][1])
		blank := reflect.New(reflect.TypeOf(m.resp).Elem()).Interface()
		if err := m.send(caller, blank); !*rewrite && (err != nil || !reflect.DeepEqual(blank, m.resp)) {
			t.Errorf("%s: the response of the previous release is read as %+v, %v", m.name, blank, err)
		}
		request := bytes.Clone(s.written.Bytes())
		if !*rewrite && !bytes.Equal(request, golden[m.name][0]) {
			t.Errorf("%s is sent as\n%x, not as\n%x", m.name, request, golden[m.name][0])
		}
		resp := encodedResponse(t, request, m.resp)
		if !*rewrite && !bytes.Equal(resp, golden[m.name][1]) {
			t.Errorf("the response to %s is\n%x, want\n%x", m.name, resp, golden[m.name][1])
		}
		fmt.Fprintf(&now, "%s %x %x\n", m.name, request, resp)
	}
	if *rewrite {
		if err := os.WriteFile(messagesFile, []byte(now.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// encodedResponse passes a request to a transport, and returns the bytes that it writes for Raft's response.
func encodedResponse(t *testing.T, request []byte, resp any) []byte {
	t.Helper()
	s, tr := newOneWire(t, request)
	s.accepted = true
	written := make(chan []byte, 1)
	s.accept <- &responseRecorder{s.wire, written}
	select {
	case rpc := <-tr.Consumer():
		if rpc.Reader != nil {
			_, _ = io.Copy(io.Discard, rpc.Reader)
		}
		rpc.Respond(resp, nil)
	case <-testContext(t).Done():
		t.Fatal("the request was not understood")
	}
	select {
	case b := <-written:
		return b
	case <-testContext(t).Done():
		t.Fatal("no response")
		return nil
	}
}

// responseRecorder passes on the written bytes. Raft flushes a response with one write.
type responseRecorder struct {
	*wire
	written chan []byte
}

func (a *responseRecorder) Write(p []byte) (int, error) {
	a.written <- bytes.Clone(p)
	return len(p), nil
}

// The previous release opens only stores in the formats that it knows.
func TestStoreFormatMatchesPreviousRelease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := env.NewMem()
		if *rewrite {
			q := ready(t, newTestNode(t, fs).open())
			if err := q.Close(); err != nil {
				t.Fatal(err)
			}
			copyStore(t, fs, "data/raft/store", env.System().FS, storeDir)
		}
		copyStore(t, env.System().FS, storeDir, fs, "old")
		s, err := openStore("old", newFullFS(fs.VFS(), nil), newFatal(nil, newTestNode(t, fs).options(nil).Logger))
		if err != nil {
			t.Fatal(err)
		}
		defer s.close()
		var first raft.Log
		if err := s.GetLog(1, &first); err != nil || first.Type != raft.LogConfiguration {
			t.Errorf("%+v, %v", first, err)
		}
		if got := pebbledb.DB(s.db).FormatMajorVersion(); got != 20 {
			t.Errorf("the store has Pebble's format %d now, and the release before knows 20 at most", got)
		}
	})
}

func copyStore(t *testing.T, from env.FS, dir string, to env.FS, at string) {
	t.Helper()
	names, err := from.List(dir)
	if err == nil {
		err = to.MkdirAll(at)
	}
	for _, name := range names {
		if name == "LOCK" || err != nil {
			continue
		}
		var data []byte
		if data, err = from.ReadFile(filepath.Join(dir, name)); err == nil {
			err = to.WriteFileAtomic(filepath.Join(at, name), data)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}
