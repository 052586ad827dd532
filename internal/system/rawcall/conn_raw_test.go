//go:build linux && (amd64 || arm64) && !race && !msan && !asan

package rawcall

import (
	"errors"
	"io"
	"net"
	"os"
	"reflect"
	"syscall"
	"testing"
	"time"
)

func TestErrorsAreThoseOfPackageNet(t *testing.T) {
	read := func(c net.Conn) (int, error) { return c.Read(make([]byte, 1)) }
	write := func(c net.Conn) (int, error) { return c.Write([]byte{1}) }
	expire := func(c, _ *Conn) error { return c.SetDeadline(time.Unix(1, 0)) }
	closeOwn := func(c, _ *Conn) error { return c.Close() }
	for name, test := range map[string]struct {
		prepare func(c, peer *Conn) error
		call    func(net.Conn) (int, error)
		want    error
	}{
		"read after the deadline":  {expire, read, os.ErrDeadlineExceeded},
		"write after the deadline": {expire, write, os.ErrDeadlineExceeded},
		"read after Close":         {closeOwn, read, net.ErrClosed},
		"write after Close":        {closeOwn, write, net.ErrClosed},
		"write after CloseWrite":   {func(c, _ *Conn) error { return c.CloseWrite() }, write, syscall.EPIPE},
		"end of the stream":        {func(_, peer *Conn) error { return peer.Close() }, read, io.EOF},
		"reset":                    {func(_, peer *Conn) error { return errors.Join(peer.SetLinger(0), peer.Close()) }, read, syscall.ECONNRESET},
	} {
		t.Run(name, func(t *testing.T) {
			failure := func(through func(*Conn) net.Conn) error {
				c, peer := connect(t)
				must(t, test.prepare(c, peer))
				n, err := test.call(through(c))
				if n != 0 || !errors.Is(err, test.want) {
					t.Fatalf("got %d bytes and %v, want %v", n, err, test.want)
				}
				if op, ok := errors.AsType[*net.OpError](err); ok && op.Source == c.LocalAddr() && op.Addr == c.RemoteAddr() {
					op.Source, op.Addr = nil, nil // the two connections have different ports
				}
				return err
			}
			got := failure(func(c *Conn) net.Conn { return c })
			want := failure(func(c *Conn) net.Conn { return c.TCPConn })
			if !reflect.DeepEqual(got, want) {
				t.Errorf("got %#v, want %#v", got, want)
			}
		})
	}
}

func TestReadAndWriteDoNotAllocate(t *testing.T) {
	client, server := connect(t)
	b := make([]byte, 1)
	allocations := testing.AllocsPerRun(100, func() {
		_, err := client.Write(b)
		must(t, err)
		_, err = server.Read(b)
		must(t, err)
	})
	if allocations != 0 {
		t.Errorf("%v allocations", allocations)
	}
}

func TestFileErrorsAreReturned(t *testing.T) {
	if err := Fdatasync(-1); err != syscall.EBADF {
		t.Errorf("Fdatasync: %v", err)
	}
	if _, err := PwritevDirect(-1, [][]byte{{1}}, 0); err != syscall.EBADF {
		t.Errorf("PwritevDirect: %v", err)
	}
}
