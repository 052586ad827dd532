package multiplex

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// wire is the connection between two pools.
type wire struct {
	client, server       *Pool
	dials, writes, bytes atomic.Int64
	cut                  atomic.Bool // the client's writes vanish
}

type countingConn struct {
	net.Conn
	w *wire
}

func (c countingConn) Write(p []byte) (int, error) {
	c.w.writes.Add(1)
	if c.w.bytes.Add(int64(len(p))); c.w.cut.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// withWire runs a test against a server that echoes, except on streams with the name "deaf".
func withWire(t *testing.T, test func(*testing.T, *wire)) {
	testwait.Bubble(t, func(t *testing.T) {
		w := &wire{server: NewPool(env.System().Clock, nil)}
		w.client = NewPool(env.System().Clock, func(int32) (net.Conn, error) {
			w.dials.Add(1)
			here, there := net.Pipe()
			go w.server.Serve(there, func(stream net.Conn, name string) {
				defer stream.Close()
				if name == "deaf" {
					<-t.Context().Done()
				} else {
					_, _ = io.Copy(stream, stream)
				}
			})
			return countingConn{here, w}, nil
		})
		t.Cleanup(func() {
			w.client.Close()
			w.server.Close()
			time.Sleep(time.Minute) // a goroutine that is left then fails the test
		})
		test(t, w)
	})
}

func (w *wire) open(t *testing.T, name string) net.Conn {
	stream, err := w.client.Open(1, name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = stream.Close() })
	return stream
}

func echo(stream net.Conn, message []byte) error {
	go func() { _, _ = stream.Write(message) }()
	got := make([]byte, len(message))
	if _, err := io.ReadFull(stream, got); err != nil || bytes.Equal(got, message) {
		return err
	}
	return errors.New("the response differs")
}

func TestStreamsCarryAnyBytesBesideAStalledOne(t *testing.T) {
	withWire(t, func(t *testing.T, w *wire) {
		deaf := w.open(t, "deaf")
		_ = deaf.SetWriteDeadline(time.Now().Add(time.Minute))
		if n, _ := deaf.Write(make([]byte, 3*windowBytes)); n > windowBytes+maxFrameBytes {
			t.Errorf("a stream that is not read has accepted %d bytes", n)
		}
		var streams sync.WaitGroup
		for seed := range 8 {
			stream, source := w.open(t, "echo"), rand.NewChaCha8([32]byte{byte(seed)})
			streams.Go(func() {
				for range 20 {
					message := make([]byte, 1+rand.New(source).IntN(1<<(source.Uint64()%22)))
					_, _ = source.Read(message[:len(message)/2])
					if err := echo(stream, message); err != nil {
						t.Errorf("%d bytes: %v", len(message), err)
						return
					}
				}
			})
		}
		if streams.Wait(); w.dials.Load() != 1 {
			t.Errorf("%d connections", w.dials.Load())
		}
	})
}

func TestSmallMessagesShareOneCompressedWrite(t *testing.T) {
	withWire(t, func(t *testing.T, w *wire) {
		var streams sync.WaitGroup
		for n := range 50 {
			stream := w.open(t, "echo")
			streams.Go(func() {
				if err := echo(stream, fmt.Appendf(nil, "%200d", n)); err != nil {
					t.Error(err)
				}
			})
		}
		if streams.Wait(); w.writes.Load() != 1 || w.bytes.Load() > 1000 {
			t.Errorf("%d writes with %d bytes", w.writes.Load(), w.bytes.Load())
		}
	})
}

func TestSilenceEndsOnlyABrokenSession(t *testing.T) {
	withWire(t, func(t *testing.T, w *wire) {
		waiting, stream := w.open(t, "deaf"), w.open(t, "echo")
		_, _ = waiting.Write([]byte("no response"))
		time.Sleep(time.Minute)
		if err := echo(stream, []byte("a")); err != nil {
			t.Fatal(err)
		}
		w.cut.Store(true)
		began := time.Now()
		if err := echo(stream, []byte("b")); err == nil || time.Since(began) > silenceTimeout+time.Second {
			t.Fatalf("%v after %v", err, time.Since(began))
		}
		w.cut.Store(false)
		if err := echo(w.open(t, "echo"), []byte("c")); err != nil || w.dials.Load() != 2 {
			t.Errorf("%v with %d connections", err, w.dials.Load())
		}
	})
}

func TestLastMessagesPrecedeTheClose(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		got, served := make(chan []byte, 1), make(chan struct{})
		server := NewPool(env.System().Clock, nil)
		client := NewPool(env.System().Clock, func(int32) (net.Conn, error) {
			here, there := net.Pipe()
			go func() {
				defer close(served)
				server.Serve(there, func(stream net.Conn, _ string) {
					time.Sleep(time.Minute)
					if !stream.(streamConn).PeerClosed() {
						t.Error("the close is not reported before the data is read")
					}
					all, _ := io.ReadAll(stream)
					got <- all
				})
			}()
			return here, nil
		})
		stream, _ := client.Open(1, "")
		_, _ = stream.Write([]byte("last"))
		_ = stream.Close()
		<-served // the session ends with its last stream
		if all := <-got; string(all) != "last" {
			t.Errorf("the server has read %q", all)
		}
	})
}

func FuzzChunks(f *testing.F) {
	var valid bytes.Buffer
	_ = new(chunkEncoder).write(&valid, []byte{frameData, 1, 2, 'a', 'b'})
	f.Add(valid.Bytes())
	f.Fuzz(func(t *testing.T, input []byte) {
		frames, err := (&chunkDecoder{in: bufio.NewReader(bytes.NewReader(input))}).read()
		for ok := err == nil; ok && len(frames) > 0; {
			before := len(frames)
			if _, _, _, frames, ok = cutFrame(frames); len(frames) >= before {
				t.Fatal("a frame has no bytes")
			}
		}
	})
}
