package env

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"syscall"
	"testing"
	"time"
)

// sockets returns one end as it is, and the other one for pipes.
func sockets(t *testing.T) (net.Conn, syscall.RawConn) {
	t.Helper()
	here, there, err := SocketPair()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = here.Close(), there.Close() })
	_ = there.SetDeadline(time.Now().Add(time.Minute))
	raw, err := there.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	return here, raw
}

func TestPipesCarryBytesFromSocketToSocket(t *testing.T) {
	for name, test := range map[string]struct{ bytes, piece int }{
		"more than fits":          {10 * pipeBytes, pipeBytes},
		"in pieces that fill one": {100_000, 100},
	} {
		sender, from := sockets(t)
		receiver, to := sockets(t)
		want, got := make([]byte, test.bytes), make(chan []byte)
		rand.Read(want)
		go func() {
			for rest := want; len(rest) > 0; rest = rest[test.piece:] {
				_, _ = sender.Write(rest[:test.piece])
			}
			_, _ = sender.Write([]byte("not asked for"))
		}()
		go func() {
			all, _ := io.ReadAll(io.LimitReader(receiver, int64(test.bytes)))
			got <- all
		}()
		for left := test.bytes; left > 0; {
			span := FillPipe(from, left)
			if span.Len == 0 || span.Len > left {
				t.Fatalf("%s: %d of %d bytes", name, span.Len, left)
			}
			if err := span.File.(*Pipe).SendTo(to, func(n int) { left -= n }); err != nil {
				t.Fatal(err)
			}
			_ = span.File.Close()
		}
		if !bytes.Equal(<-got, want) || OpenPipes() != 0 {
			t.Errorf("%s: other bytes, or %d pipes are open", name, OpenPipes())
		}
	}
}

func TestPipesAreLimited(t *testing.T) {
	sender, from := sockets(t)
	_, _ = sender.Write(make([]byte, 100))
	var open []File
	for span := FillPipe(from, 1); span.Len > 0 && len(open) <= maxPipes; span = FillPipe(from, 1) {
		open = append(open, span.File)
	}
	for _, p := range open {
		_ = p.Close()
	}
	if len(open) != maxPipes || OpenPipes() != 0 {
		t.Errorf("there were %d, and %d are left", len(open), OpenPipes())
	}
}

func TestAPipeEndsWithEitherSocket(t *testing.T) {
	sender, from := sockets(t)
	_, _ = sender.Write([]byte("abc"))
	_ = sender.Close()
	some, none := FillPipe(from, 100), FillPipe(from, 100)
	if some.Len != 3 || none.Len != 0 || OpenPipes() != 1 {
		t.Fatalf("%d and %d bytes in %d pipes", some.Len, none.Len, OpenPipes())
	}
	defer some.File.Close()
	receiver, to := sockets(t)
	_ = receiver.Close()
	if err := some.File.(*Pipe).SendTo(to, func(int) {}); err == nil {
		t.Error("bytes were sent to nobody")
	}
}
