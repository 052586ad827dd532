// Package env has the interfaces to the operating system: clock, random numbers, files, sockets. A component that is given an Env lets
// tests stop the clock, delay a sync, crash a disk or fill it. Code that needs no such control also uses packages time and os directly. The
// package makes no decisions. Package node uses the real environment (System); tests and the simulator build their own.
//
// Read this file first, then fs.go, which has the file system that the storage engine uses.
package env

import (
	"net"
	"time"
)

// Env is the environment of a process.
type Env struct {
	Clock Clock
	Rand  Rand
	FS    FS
	Net   Net
}

// Clock tells the time and starts timers.
type Clock interface {
	Now() time.Time
	// AfterFunc calls f in its own goroutine after d.
	AfterFunc(d time.Duration, f func()) Timer
	// NewTimer sends on C after d.
	NewTimer(d time.Duration) Timer
}

// Timer is a timer of a Clock. C returns nil if AfterFunc made it.
type Timer interface {
	C() <-chan time.Time
	Stop() bool
	Reset(d time.Duration) bool
}

// Rand returns random numbers. The real one uses the operating system's.
type Rand interface {
	Uint64() uint64
	Read(p []byte)
}

// Net listens and dials.
type Net interface {
	Listen(network, address string) (net.Listener, error)
	Dial(network, address string, timeout time.Duration) (net.Conn, error)
}
