package env

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"net"
	"time"

	"github.com/streambus/streambus/internal/system/rawcall"
)

// System returns the environment of the machine: its clock, random numbers, files and network.
func System() Env {
	return Env{Clock: systemClock{}, Rand: systemRand{}, FS: NewOSFS(), Net: systemNet{}}
}

type systemClock struct{}

func (systemClock) Now() time.Time { return now() }

func (systemClock) AfterFunc(d time.Duration, f func()) Timer {
	return systemTimer{t: time.AfterFunc(d, f)}
}

func (systemClock) NewTimer(d time.Duration) Timer {
	t := time.NewTimer(d)
	return systemTimer{t: t, c: t.C}
}

type systemTimer struct {
	t *time.Timer
	c <-chan time.Time
}

func (t systemTimer) C() <-chan time.Time        { return t.c }
func (t systemTimer) Stop() bool                 { return t.t.Stop() }
func (t systemTimer) Reset(d time.Duration) bool { return t.t.Reset(d) }

type systemRand struct{}

func (systemRand) Uint64() uint64 {
	var b [8]byte
	systemRand{}.Read(b[:])
	return binary.BigEndian.Uint64(b[:])
}

// Read can't fail: crypto/rand ends the process if the operating system has no random numbers.
func (systemRand) Read(p []byte) { _, _ = rand.Read(p) }

type systemNet struct{}

func (systemNet) Listen(network, address string) (net.Listener, error) {
	c := net.ListenConfig{Control: unpaced}
	l, err := c.Listen(context.Background(), network, address)
	if err != nil {
		return nil, err
	}
	return rawcall.WrapListener(l), nil
}

func (systemNet) Dial(network, address string, timeout time.Duration) (net.Conn, error) {
	d := net.Dialer{Timeout: timeout, Control: unpaced}
	c, err := d.Dial(network, address)
	return rawcall.Wrap(c), err
}
